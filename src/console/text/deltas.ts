// Turns messages into pieces of text. Each message is recognised by itself, so a stream may mix formats.
// Whatever the readers in `formats/` do not account for becomes a piece too.
import { isValid, type Json } from "../messages/json"
import { type Format, jsonIn, lineIn, type Span } from "../messages/rows"
import { ChatCompletions } from "./formats/chat"
import { gemini, ollama } from "./formats/chunks"
import { isWholeMessage, toolBlock, wholeMessage } from "./formats/content"
import { AG_UI, AI_SDK, ANTHROPIC } from "./formats/events"
import { OPENAI_RESPONSES, response } from "./formats/responses"
import { ALL_IDS, type End, envelope, errorIn, type Joining, type Reading } from "./reading"
import { remainderOf } from "./remainder"

export interface Piece extends Joining {
  text: string
  name?: string
}

export type Delta = Piece | End

const BY_TYPE = new Map(Object.entries({ ...AI_SDK, ...AG_UI, ...ANTHROPIC, ...OPENAI_RESPONSES }))

const unknown = (text: string, name?: string): Piece => ({ kind: "unknown", text, name, ownLine: true })

const rest = (text: string, shape: string): Piece => ({ kind: "rest", id: `rest/${shape}`, text, ownLine: true })

/** In an application's own format, a run of one role or type is a part. */
const ownFormat = (message: Json, text: Json): Reading[] => [
  { kind: "text", text, name: message.first("role", "type") },
]

function deltaOf(reading: Reading): Delta[] {
  if ("end" in reading) return [reading]
  if (!("kind" in reading)) return []
  const text = reading.text?.text ?? ""
  const name = reading.name?.text || undefined
  return text || name ? [{ ...reading, text, name }] : []
}

/** A line that holds no JSON: a field of a server-sent event, or any other text. */
function plainLine(line: string): Delta[] {
  if (!line.trim()) return []
  if (/^data: ?\[DONE\]$/.test(line)) return [{ end: ALL_IDS }]
  const [, field, value = ""] = /^(event|id|retry|): ?(.*)$/.exec(line) ?? []
  if (field === undefined) return [unknown(line)]
  // The data of these events repeats their type, but that of an error may be anything.
  const isRepeated = field === "event" && value !== "error" && BY_TYPE.has(value)
  return isRepeated ? [] : [rest(line, `${field}:`)]
}

/** Must get the rows in their order, as a chunk may only say that it continues the previous one. */
export class Interpreter {
  private readonly chat = new ChatCompletions()

  /** A `field` is the text itself or, if it is an object, the SDK's message. */
  constructor(
    private readonly format: Format,
    private readonly field?: string,
  ) {}

  /** What a message or line adds to the text. */
  deltasOf(row: Span): Delta[] {
    const message = jsonIn(row, this.format)
    // The server does not check lines, and parts of invalid JSON could get lost as it is taken apart.
    if (!message || (this.format !== "json" && !isValid(message.source))) return plainLine(lineIn(row))
    const readings = this.read(message)
    if (readings.length === 0) return [unknown(message.source, message.at("type").string)]
    const deltas = readings.flatMap(deltaOf)
    const left = remainderOf(message, readings)
    if (!left) return deltas
    // With nothing else shown of the message, its type tells what the fields belong to.
    const name = deltas.some((delta) => "kind" in delta) ? undefined : message.at("type").string
    return [...deltas, { ...rest(left.source, `${name}/${left.shape}`), name }]
  }

  private read(message: Json): Reading[] {
    const value = this.field ? message.at(this.field) : message
    const isSdkMessage = !this.field || value.source.startsWith("{")
    if (!isSdkMessage) return [...(value.exists ? ownFormat(message, value) : []), ...errorIn(message)]
    const readings = this.recognise(value)
    const errors = errorIn(value)
    if (errors.length > 0) this.chat.interrupt()
    return [...readings, ...errors]
  }

  private recognise(message: Json): Reading[] {
    const type = message.at("type").text
    const known = BY_TYPE.get(type)
    if (known) return [...envelope(message, "type"), ...known(message)]
    // The other events of the Responses API have no text, though some have a `delta` with audio.
    if (type.startsWith("response.")) return []
    if (message.at("object").text === "response") return response(message)
    if (message.at("choices").exists) return this.chat.read(message)
    if (message.at("candidates").exists) return gemini(message)
    if (message.at("done").exists && message.first("message.content", "response").exists) return ollama(message)
    if (isWholeMessage(message)) {
      this.chat.interrupt()
      return wholeMessage(message)
    }
    const tool = toolBlock(message)
    if (tool.length > 0) return tool
    const text = message.string === undefined ? message.first("delta", "text", "content", "token") : message
    return text.string === undefined ? [] : ownFormat(message, text)
  }
}
