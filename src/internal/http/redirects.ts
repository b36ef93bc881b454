/**
 * Judges a response that was reached through redirects. Their headers are gone by then, so only the final url can show
 * whether one of them was meant for a single caller.
 */
import * as Edition from "#http-edition"
import type * as HttpClientResponse from "effect/http/HttpClientResponse"
import type { Move } from "./storedResponse.js"

type ClientResponse = HttpClientResponse.HttpClientResponse

/** A replacement of `fetch` can send a request to another url, which is no redirect. */
const finalUrlOf = (response: ClientResponse): URL | undefined => {
  const { redirected, url } = Edition.Internals.sourceOf(response)
  // `HttpClient.followRedirects` leaves its last request in the response.
  return (redirected === false ? null : URL.parse(url ?? "")) ?? Edition.urlOf(response.request)
}

const withoutSlash = ({ pathname }: URL): string => pathname.replace(/\/$/, "")

/** Whether redirects have changed more of the url than its origin and a trailing slash. */
export const mayBePrivate = (response: ClientResponse, requested: string): boolean => {
  const [from, to] = [new URL(requested), finalUrlOf(response)]
  return to !== undefined && (withoutSlash(from) !== withoutSlash(to) || from.search !== to.search)
}

/** Undefined if the response is from the requested url. */
export const moveOf = (response: ClientResponse, requested: string): Move | undefined => {
  const [from, to] = [new URL(requested), finalUrlOf(response)]
  if (to === undefined || from.origin === to.origin && from.pathname === to.pathname) return undefined
  return {
    ...from.origin !== to.origin && { origin: to.origin },
    ...from.pathname !== to.pathname && { hasSlash: to.pathname.endsWith("/") }
  }
}

/** Makes a copy of a response look as if `fetch` had followed the redirects. No constructor can set these fields. */
export const withMove = (copy: Response, requested: string, move: Move | undefined): Response => {
  if (move === undefined) return copy
  const from = new URL(requested)
  const path = move.hasSlash === undefined ? from.pathname : withoutSlash(from) + (move.hasSlash ? "/" : "")
  const url = (move.origin ?? from.origin) + path + from.search
  return Object.defineProperties(copy, { redirected: { value: true }, url: { value: url } })
}
