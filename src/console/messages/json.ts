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

/** A value that is taken apart on demand. It tolerates invalid JSON, as the server does not check lines of text. */
export class Json {
  private static readonly MISSING = new Json("")
  private parsed?: Map<string, Json>

  constructor(readonly source: string) {}

  /** Whether it is there, and not null. */
  get exists(): boolean {
    return this.source !== "" && this.source !== "null"
  }

  get string(): string | undefined {
    return stringOf(this.source)
  }

  /** A string's content, or any other value as it was written. Empty unless it exists. */
  get text(): string {
    return this.exists ? (this.string ?? this.source) : ""
  }

  get items(): Json[] {
    return this.source.startsWith("[") ? [...this.members.values()] : []
  }

  /** The value at a path such as `choices.0.delta` or `choices[0].delta`. */
  at(path: string): Json {
    const keys = path.match(/[^.[\]]+/g) ?? []
    return this.members.get(path) ?? keys.reduce<Json>((json, key) => json.members.get(key) ?? Json.MISSING, this)
  }

  /** The first of these paths that exists. */
  first(...paths: string[]): Json {
    return paths.map((path) => this.at(path)).find(({ exists }) => exists) ?? Json.MISSING
  }

  private get members(): Map<string, Json> {
    if (!this.parsed) {
      const members = hasMembers(this.source) ? membersOf(this.source, Infinity) : []
      this.parsed = new Map(members.map(({ label, source }) => [stringOf(label) ?? label, new Json(source)]))
    }
    return this.parsed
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
