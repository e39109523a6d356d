// Takes apart JSON that the server has validated. `JSON.parse` would round large numbers, drop duplicate keys and lose
// the lengths from which offsets follow.

/** The parts of `text` between the separators that lie outside of strings and brackets. */
export function* splitTopLevel(text: string, separator: "," | ":"): Generator<string> {
  let start = 0
  let depth = 0
  let inString = false
  for (let index = 0; index < text.length; index++) {
    const char = text[index]
    if (char === "\\") index++
    else if (char === '"') inString = !inString
    else if (inString) continue
    else if (char === "[" || char === "{") depth++
    else if (char === "]" || char === "}") depth--
    else if (char === separator && depth === 0) {
      yield text.slice(start, index)
      start = index + 1
    }
  }
  if (start < text.length) yield text.slice(start)
}

export interface Member {
  /** A key with its quotes, or an index. */
  label: string
  source: string
}

/** Whether a value is an array or object with members. */
export const hasMembers = (source: string): boolean => /^[[{]\s*[^\s\]}]/.test(source)

/** The first `limit` members of an array or object. */
export function membersOf(source: string, limit: number): Member[] {
  const members: Member[] = []
  for (const part of splitTopLevel(source.slice(1, -1).trim(), ",")) {
    const [label = "", value = ""] = source.startsWith("{") ? splitTopLevel(part, ":") : [String(members.length), part]
    if (members.push({ label: label.trim(), source: value.trim() }) === limit) break
  }
  return members
}

/** JSON as a reader sees it: `\u00e9` is `é`, and `\"` is `"`. */
export const unescaped = (source: string): string =>
  source.replace(/\\(?:u[\da-fA-F]{4}|["\\/bfnrt])/g, (escape) => JSON.parse(`"${escape}"`) as string)

/** JSON without escapes and the white space between its values, to compare it. */
export const compact = (source: string): string => unescaped(source.replace(/("[^"\\]*(?:\\.[^"\\]*)*")|\s+/g, "$1"))

export function isValid(source: string): boolean {
  try {
    JSON.parse(source)
    return true
  } catch {
    return false
  }
}

/** A path's first key if it is in quotes or brackets, or both. */
const DELIMITED_KEY = /^(?:\[("(?:\\.|[^"\\])*")\]|("(?:\\.|[^"\\])*")|\[([^\]]*)\])/

/** A value that is taken apart on demand. It tolerates invalid JSON, as the server does not check lines of text. */
export class Json {
  private static readonly MISSING = new Json("")
  private parsed?: [string, Json][]
  private byKey?: Map<string, Json>

  constructor(
    readonly source: string,
    readonly parent?: Json,
  ) {}

  /** Whether it is there, and not null. */
  get exists(): boolean {
    return this.source !== "" && this.source !== "null"
  }

  /** Whether it is missing, null, or a string, array or object with nothing in it. */
  get isEmpty(): boolean {
    return !this.exists || this.source === '""' || (/^[[{]/.test(this.source) && !this.hasMembers)
  }

  get hasMembers(): boolean {
    return hasMembers(this.source)
  }

  get string(): string | undefined {
    return stringOf(this.source)
  }

  /** A string's content, or any other value as it was written. Empty unless it exists. */
  get text(): string {
    return this.exists ? (this.string ?? this.source) : ""
  }

  /** The members of an object or array, also those with the same key. */
  get entries(): [string, Json][] {
    this.parsed ??= (this.hasMembers ? membersOf(this.source, Infinity) : []).map(({ label, source }) => [
      stringOf(label) ?? label,
      new Json(source, this),
    ])
    return this.parsed
  }

  get items(): Json[] {
    return this.source.startsWith("[") ? this.entries.map(([, item]) => item) : []
  }

  /**
   * The value at a path such as `choices.0.delta` or `choices[0].delta`. Keys may contain dots, so each way to split the
   * path is tried. A key in quotes or brackets is taken as it is.
   */
  at(path: string): Json {
    if (path === "") return this
    if (this.entries.length === 0) return Json.MISSING
    const members = (this.byKey ??= new Map(this.entries))
    const direct = members.get(path)
    if (direct) return direct

    const delimited = DELIMITED_KEY.exec(path)
    if (delimited) {
      const written = delimited[1] ?? delimited[2] ?? delimited[3] ?? ""
      return members.get(stringOf(written) ?? written)?.at(path.slice(delimited[0].length)) ?? Json.MISSING
    }
    for (let index = 1; index < path.length; index++) {
      if (path[index] !== "." && path[index] !== "[") continue
      const value = members.get(path.slice(0, index))?.at(path.slice(path[index] === "." ? index + 1 : index))
      if (value?.source) return value
    }
    return path.startsWith(".") ? this.at(path.slice(1)) : Json.MISSING
  }

  /** The first of these paths that exists. */
  first(...paths: string[]): Json {
    return paths.map((path) => this.at(path)).find(({ exists }) => exists) ?? Json.MISSING
  }
}

function stringOf(source: string): string | undefined {
  if (!source.startsWith('"')) return undefined
  try {
    // A string has no number to round.
    return JSON.parse(source) as string
  } catch {
    return undefined
  }
}
