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
