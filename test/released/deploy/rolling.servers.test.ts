import { rollingDeploys, usual } from "./rolling.suite.js"

rollingDeploys(usual)
