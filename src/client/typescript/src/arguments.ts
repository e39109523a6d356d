// Checks what plain JavaScript passes. A wrong argument would otherwise be ignored.

/** The type of each option that has one of these. */
const TYPES: Record<string, string> = {
  endEvent: "function",
  incarnation: "string",
  instant: "boolean",
  lastEventId: "string",
  offset: "string",
  onClose: "function",
  onDelete: "function",
  onEnd: "function",
  onError: "function",
  onFinish: "function",
  onMissed: "function",
  onRestart: "function",
  onUnstored: "function",
  waitUntil: "function",
}

export function checked<Options>(options: Options): Options {
  if (options === null) return {} as Options
  if (typeof options !== "object" || Array.isArray(options) || options instanceof AbortSignal) {
    throw new TypeError(`the options must be an object with named fields, not ${kindOf(options)}`)
  }
  for (const [name, value] of Object.entries(options)) {
    const type = TYPES[name]
    const isBeginning = name === "offset" && value === -1
    // An option may be turned off with any falsy value, as in `isEnabled && save`.
    if (type && value && !isBeginning && typeof value !== type) throw new TypeError(`${name} must be a ${type}, not ${kindOf(value)}`)
  }
  return options
}

export function kindOf(value: unknown): string {
  if (value === null || value === undefined) return String(value)
  return `a value of the type ${typeof value === "object" ? (value.constructor?.name ?? "object") : typeof value}`
}
