import { kindOf } from "./arguments.ts"
import { WeirError } from "./errors.ts"

/** The URL path of a stream, with a query. Parameters without a value are left out. */
export function streamPath(name: string, query: Query = {}): string {
  if (typeof name !== "string") throw new TypeError(`a stream's name must be a string, not ${kindOf(name)}`)
  const segments = name.split("/")
  // `fetch` would resolve `..`, so that a name with a user's text in it could reach any stream.
  if (segments.some((segment) => ["", ".", ".."].includes(segment)) || segments[0] === "__ds") {
    throw new WeirError("invalid-name", `${JSON.stringify(name)} is invalid: it begins with __ds, or a segment is empty, '.' or '..'`)
  }
  return withQuery(`/v1/stream/${segments.map(encodeURIComponent).join("/")}`, query)
}

export type Query = Record<string, string | number | boolean | undefined>

export function withQuery(path: string, query: Query): string {
  const pairs = Object.entries(defined(query)).map(([name, value]) => `${name}=${encodeURIComponent(value)}`)
  if (pairs.length === 0) return path
  return `${path}${path.includes("?") ? "&" : "?"}${pairs.join("&")}`
}

/** Headers or parameters as text, without those that are undefined or false. */
export function defined(fields: Query): Record<string, string> {
  const texts: Record<string, string> = {}
  for (const name of Object.keys(fields)) {
    const value = fields[name]
    if (value !== undefined && value !== false) texts[name] = String(value)
  }
  return texts
}
