// The messages of a JSON stream are its values. Those of a text stream are strings, and those of any other bytes.
import { builtin } from "./runtime.ts"

export const JSON_TYPE = "application/json"
const HIGH_SURROGATE = /[\ud800-\udbff]/

export type Format = "json" | "text" | "bytes"
export type Encoded = string | Uint8Array<ArrayBuffer>

export function formatOf(contentType: string | null): Format {
  const type = contentType?.split(";")[0]?.trim().toLowerCase()
  if (type === JSON_TYPE) return "json"
  return type?.startsWith("text/") ? "text" : "bytes"
}

/** Encodes consecutive messages. If a string ends in the first half of a surrogate pair, that half waits for the next one. */
export class Encoder {
  readonly #format: Format
  #half = ""

  constructor(format: Format) {
    this.#format = format
  }

  /** Copies a message, so that the caller may change it afterwards. */
  encode(message: unknown): Encoded {
    if (this.#format === "json") return encodeJson(message)
    if (typeof message === "string") return this.#encodeText(this.#half + message)
    if (message instanceof Uint8Array) return concat([this.finish(), message])
    throw new TypeError("a message of this stream must be a string or a Uint8Array, as its type is not application/json")
  }

  /** Returns a replacement character if a half is waiting, and otherwise no bytes. */
  finish(): Uint8Array<ArrayBuffer> {
    const bytes = new TextEncoder().encode(this.#half)
    this.#half = ""
    return bytes
  }

  #encodeText(text: string): Encoded {
    const last = text.slice(-1)
    this.#half = HIGH_SURROGATE.test(last) ? last : ""
    return new TextEncoder().encode(this.#half ? text.slice(0, -1) : text)
  }
}

export function encodeJson(message: unknown): string {
  const text: string | undefined = ArrayBuffer.isView(message) ? undefined : JSON.stringify(message)
  if (text === undefined) throw new TypeError("a message of a JSON stream must be a JSON value")
  return text
}

/** The body of an append, or nothing without messages. */
export function join(format: Format, messages: Encoded[]): Encoded | undefined {
  if (messages.length === 0) return undefined
  if (format === "json") return `[${messages.join(",")}]`
  return concat(messages as Uint8Array[])
}

export function concat(pieces: Uint8Array[]): Uint8Array<ArrayBuffer> {
  const all = new Uint8Array(pieces.reduce((length, piece) => length + piece.length, 0))
  let filled = 0
  for (const piece of pieces) {
    all.set(piece, filled)
    filled += piece.length
  }
  return all
}

/** The messages in consecutive bodies of reads. */
export function decode<T>(format: Format, bodies: Uint8Array[]): T[] {
  const text = (bytes: Uint8Array) => new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes)
  if (format === "json") return bodies.flatMap((body) => JSON.parse(text(body)))
  const bytes = concat(bodies)
  if (bytes.length === 0) return []
  return [(format === "text" ? text(bytes) : bytes) as T]
}

export function toBase64(bytes: Uint8Array): string {
  let characters = ""
  for (const byte of bytes) characters += String.fromCharCode(byte)
  return btoa(characters)
}

export function fromBase64(text: string): Uint8Array<ArrayBuffer> {
  // It is ten times as fast as `atob` and a loop. The copy does not share its memory with other buffers.
  const buffers = builtin<{ Buffer: { from(text: string, encoding: "base64"): Uint8Array } }>("node:buffer")
  if (buffers) return new Uint8Array(buffers.Buffer.from(text, "base64"))
  const standard = text.replaceAll("-", "+").replaceAll("_", "/")
  const characters = atob(standard)
  // `Uint8Array.from` with a function takes 25 times as long.
  const bytes = new Uint8Array(characters.length)
  for (let index = 0; index < bytes.length; index++) bytes[index] = characters.charCodeAt(index)
  return bytes
}
