// What people type for a stream, a prefix or an offset, by the rules of src/protocol/input.rs. The prefixes of policies
// and usage go to the server as they were typed.
import { formatOffset, isWholeOffset, parseOffset } from "../api/offset"
import type { Stream } from "../api/streams"

/** The stream root, alone or after a URL's scheme or something like a host. */
const ROOT = /^(?:(?:[^/]*:\/\/|localhost(?=\/)|[^/]*\.|[^/]+:\d+(?=\/)).*?)?\/v1\/stream(?:\/|$)/

/** Undefined unless the text is a percent-encoded path. */
function decode(text: string): string | undefined {
  if (/[?#]/.test(text)) return undefined
  try {
    return decodeURIComponent(text)
  } catch {
    return undefined
  }
}

/** What follows the stream root, still percent-encoded; undefined for a plain name. */
const belowRoot = (text: string): string | undefined => (ROOT.test(text) ? text.replace(ROOT, "") : undefined)

function urlAdvice(name: string): string | undefined {
  const below = /^v1\/stream(?:\/|$)(.*)/.exec(name)?.[1]
  if (below !== undefined) return `A stream’s name is what follows /v1/stream/: “${below}”.`
  const [, before, query] = /^([^?]*)\?(.*=.*)/.exec(name) ?? []
  if (query) return `“${query}” belongs to a URL and not to the name “${before}”.`
  const decoded = decode(name) ?? name
  return decoded === name ? undefined : `Names are not percent-encoded here: “${decoded}”.`
}

/** The name of a stream to create. Refuses a part of a URL, as nobody would find such a stream again. */
export function parseNewName(typed: string): string {
  const text = typed.trim()
  const encoded = belowRoot(text)
  if (encoded === undefined) {
    const advice = urlAdvice(text)
    if (advice) throw new Error(advice)
    return text
  }
  const name = decode(encoded)
  if (name === undefined) throw new Error("The URL must end with the stream’s percent-encoded name.")
  return name
}

/** The name that a form leads to, while its text may still be wrong. */
export const nameIn = (typed: string): string => parsePrefix(typed.trim())

/** The beginning of names. It never fails, as a search runs while its text is being typed. */
export function parsePrefix(text: string): string {
  const encoded = belowRoot(text)
  return encoded === undefined ? text.replace(/^\//, "") : (decode(encoded) ?? encoded)
}

/** What was probably meant by a prefix that matches nothing. */
export function prefixAdvice(prefix: string): string | undefined {
  const [, before, mark] = /^(.*?)(\*|\{.*\})/.exec(prefix) ?? []
  const instead = before ? `: the prefix “${before}” selects all that follows it` : ""
  return urlAdvice(prefix) ?? (mark && `There are no ${mark === "*" ? "wildcards" : "placeholders"} here${instead}.`)
}

/** The position of an offset, `-1`, `now` or `snapshot`. */
export function parsePosition(text: string, stream: { earliest: number; tail: number; snapshot?: number }): number {
  if (text.trim() === "snapshot" && stream.snapshot !== undefined) return stream.snapshot
  if (text.trim() === "-1") return stream.earliest
  return text.trim() === "now" ? stream.tail : parseOffset(text)
}

/** The offset to send for what was typed. A whole one keeps its tag, so that the server refuses that of another history. */
export function offsetIn(text: string, stream: Stream): string {
  return isWholeOffset(text) ? text.trim() : formatOffset(stream, parsePosition(text, stream))
}
