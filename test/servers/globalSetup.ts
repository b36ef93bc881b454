/** Installs HAProxy before any test runs, because apt allows only one caller at a time. */
import { installOnDebian } from "../support/redisServer.js"
import { findHaproxy } from "./haproxy.js"

export default function setup(): void {
  if (findHaproxy() === undefined) installOnDebian("haproxy")
}
