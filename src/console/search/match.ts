// What the search and the filter of a stream accept.
import { Json } from "../messages/json"

/** Matches `text` literally, in either case. */
export const patternOf = (text: string): RegExp => new RegExp(text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "iu")

const CONDITION = /^((?:[^=!"]|"(?:\\.|[^"\\])*")+)(?:(!?=)("(?:\\.|[^"\\])*"|[^"=][^"]*))?$/

/** Parses conditions such as `type=error user.id!=7 usage`, all of which a message must meet. */
export function parseFilter(text: string): (message: Json) => boolean {
  const terms = text.match(/(?:"(?:\\.|[^"\\])*"|\S)+/g) ?? []
  const conditions = terms.map((term): ((message: Json) => boolean) => {
    const [, path, operator, written = ""] = CONDITION.exec(term) ?? []
    if (!path) throw new Error(`“${term}” is not a condition. Write field=value, field!=value or just field.`)
    if (!operator) return (message) => message.at(path).exists
    const wanted = new Json(written).string ?? written
    return (message) => {
      const value = message.at(path)
      const isEqual = value.source !== "" && (value.string ?? value.source) === wanted
      return isEqual === (operator === "=")
    }
  })
  return (message) => conditions.every((condition) => condition(message))
}
