import type { DlockPromise } from "effect-dlock"

type FetchToken = (signal: AbortSignal) => Promise<{ accessToken: string; expiresInSeconds: number }>

/** After a 401, call this again with the token that the API has rejected. */
export const accessToken = async (locks: DlockPromise.Instance, fetchToken: FetchToken, rejected?: string) => {
  // All callers get the same token. With several accounts, put the account into the id.
  const token = await locks.fanout("token", ({ signal }) => fetchToken(signal), {
    keep: ({ expiresInSeconds }) => expiresInSeconds * 800, // 80 % of its life, in milliseconds
    accept: ({ accessToken }) => accessToken !== rejected, // all requests that saw this 401 share one refresh
    maxRun: "30 seconds"
  })
  return token.accessToken
}
