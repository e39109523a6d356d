import type { Connection } from "./connection.ts"
import { abortable } from "./time.ts"

/** See `Weir.fetch`. */
export async function fetchWithFailover(
  connection: Connection,
  input: RequestInfo | URL,
  init: RequestInit = {},
): Promise<Response> {
  const path = connection.nodes.pathOf(input instanceof Request ? input.url : String(input))
  const signal = init.signal ?? (input instanceof Request ? input.signal : undefined)
  const body = await abortable(withoutStream(init.body), signal)
  // This checks the arguments, and reads any kind of body into bytes that can be sent again.
  const options = { ...init, body, duplex: "half" }
  const request = new Request(input instanceof Request ? input : connection.nodes.current + path, options)
  const bytes = new Uint8Array(await request.arrayBuffer())
  const { response, error } = await connection.send({
    method: request.method,
    path,
    headers: Object.fromEntries(request.headers),
    body: bytes.length > 0 ? bytes : undefined,
    signal,
    isStreamed: true,
    init,
  })
  // The last attempt's 503 would claim that nothing was done.
  if (!response || (error?.isOutcomeUnknown && error.type === "unavailable" && error.status === 503)) throw error
  return response
}

/** Reads a streamed body. A `Request` that does not know its kind would hold its name instead, such as "[object ReadableStream]". */
async function withoutStream(body: RequestInit["body"] | AsyncIterable<BlobPart>): Promise<RequestInit["body"]> {
  if (body instanceof ReadableStream) return new Response(body).arrayBuffer()
  if (typeof body !== "object" || body === null || !(Symbol.asyncIterator in body)) return body
  const pieces: Blob[] = []
  for await (const piece of body) {
    const isData = typeof piece === "string" || piece instanceof ArrayBuffer || ArrayBuffer.isView(piece)
    if (!isData) throw new TypeError("a streamed body must consist of strings or bytes")
    // This copies the piece, whose buffer the source may use again.
    pieces.push(new Blob([piece]))
  }
  return new Blob(pieces).arrayBuffer()
}
