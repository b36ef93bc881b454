import { releases } from "../releases.js"
import { rollingDeploys, usual } from "./rolling.suite.js"

rollingDeploys(releases.filter((release) => !usual.includes(release)))
