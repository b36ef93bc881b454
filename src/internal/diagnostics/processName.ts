/** The name by which people find this process. */
import { hostname } from "node:os"

declare const Deno: undefined | {
  readonly permissions: { readonly querySync?: (permission: object) => { readonly state: string } }
}

/** Without `--allow-sys`, Deno would ask at the terminal or throw. */
const mayReadHostname = (): boolean =>
  typeof Deno === "undefined" || Deno.permissions.querySync?.({ name: "sys", kind: "hostname" }).state === "granted"

/** Undefined if the runtime does not reveal it. */
export const hostName = (): string | undefined => mayReadHostname() ? hostname() : undefined

/** The host name, if the runtime reveals it, and the process id. */
export const processName = (): string => `${mayReadHostname() ? `${hostname()} ` : ""}pid ${process.pid}`
