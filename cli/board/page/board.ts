/** Sends a request to the board. Its token follows the `#` of the address, which can change without a reload. */
export const ask = (path: string, timeoutMillis: number, body?: object): Promise<Response> =>
  fetch(path, {
    headers: { authorization: `Bearer ${location.hash.slice(1)}` },
    signal: AbortSignal.timeout(timeoutMillis),
    ...body && { method: "POST", body: JSON.stringify(body) }
  })
