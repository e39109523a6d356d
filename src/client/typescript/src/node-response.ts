// Sends a standard `Response` where a framework has Node.js's own. It imports nothing from Node.js, as browsers load this package too.

/** The part of `http.ServerResponse` that this needs. The `res` of Express is one. */
export interface NodeResponse {
  readonly destroyed?: boolean
  writeHead(status: number, headers: Record<string, string>): unknown
  write(bytes: Uint8Array): boolean
  end(): unknown
  destroy(): unknown
  on(event: "close" | "drain", listener: () => void): unknown
}

/** Sends a response with its status and headers, as fast as the page reads it. Resolves when it has ended, or the page has left. */
export async function sendResponse(response: Response | PromiseLike<Response>, res: NodeResponse): Promise<void> {
  const { status, headers, body } = await response
  if (typeof res?.writeHead !== "function" || typeof status !== "number") throw new TypeError("sendResponse takes a Response, and then the res of Node.js")
  const reader = body?.getReader()
  let wake = () => {}
  let hasLeft = false
  const leave = () => {
    hasLeft = true
    reader?.cancel().catch(() => {})
    wake()
  }
  // The page may have left while the reply was being begun.
  if (res.destroyed) return leave()
  res.on("close", leave)
  res.on("drain", () => wake())
  // A reply gives up on a page that has stopped reading, and the loop below does not read while it waits for that page.
  reader?.closed.catch(() => res.destroy())
  try {
    res.writeHead(status, Object.fromEntries(headers))
  } catch (error) {
    leave()
    throw error
  }
  try {
    for (let next; (next = await reader?.read()) && !next.done; ) {
      if (!res.write(next.value) && !hasLeft) await new Promise<void>((resolve) => (wake = resolve))
    }
    res.end()
  } catch {
    // The status has been sent, so only a broken connection can tell the page.
    res.destroy()
  }
}
