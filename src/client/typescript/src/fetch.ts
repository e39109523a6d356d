import type { Connection } from "./connection.ts"

/** See `Weir.fetch`. */
export async function fetchWithFailover(
  connection: Connection,
  input: RequestInfo | URL,
  init: RequestInit = {},
): Promise<Response> {
  const path = connection.nodes.pathOf(input instanceof Request ? input.url : String(input))
  // This checks the arguments, and reads any kind of body into bytes that can be sent again.
  const options = { ...init, duplex: "half" }
  const request = new Request(input instanceof Request ? input : connection.nodes.current + path, options)
  const bytes = new Uint8Array(await request.arrayBuffer())
  const { response, error } = await connection.send({
    method: request.method,
    path,
    headers: Object.fromEntries(request.headers),
    body: bytes.length > 0 ? bytes : undefined,
    signal: init.signal ?? (input instanceof Request ? input.signal : undefined),
    isStreamed: true,
    init,
  })
  // The last attempt's 503 would claim that nothing was done.
  if (!response || (error?.isOutcomeUnknown && error.type === "unavailable" && error.status === 503)) throw error
  return response
}
