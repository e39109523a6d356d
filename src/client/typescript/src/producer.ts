// The id and the epoch under which Weir recognizes a repeated write, and refuses a fenced one.
import { kindOf } from "./arguments.ts"
import { WeirError } from "./errors.ts"
import type { Query } from "./names.ts"

const MAX_ID_BYTES = 256
const LONE_SURROGATE = /\p{Surrogate}/u

/** Excludes the writes with the same `name` and a lower epoch. */
export interface Fence {
  readonly name: string
  /** Returns a greater epoch each time. It is called once for each writer and each append. */
  nextEpoch(): number
}

export interface FenceOptions {
  /** Writes to a stream with the same fence, such as a job's id, never interleave. Once one is stored, earlier ones fail with `producer-fenced`. */
  fence?: string | Fence
  /** Says in place of the clock which is earlier, if `fence` is a string. It may be the number of a job's attempt, and can be used only once. */
  epoch?: number
}

/** A fence whose epochs Weir has given to nobody else. It belongs to one incarnation of the leased stream. */
export class LeasedFence implements Fence {
  readonly name: string
  readonly nextEpoch: () => number
  readonly stream: string
  readonly incarnation: string | undefined

  constructor(name: string, nextEpoch: () => number, stream: string, incarnation: string | undefined) {
    this.name = name
    this.nextEpoch = nextEpoch
    this.stream = stream
    this.incarnation = incarnation
  }
}

/** Keeps a handler's write from reaching a stream that has replaced its own. */
export function boundToLease<Options extends FenceOptions & { incarnation?: string }>(name: string, options: Options): Options {
  const { fence } = options
  if (!(fence instanceof LeasedFence) || fence.stream !== name) return options
  return { ...options, incarnation: options.incarnation ?? fence.incarnation }
}

export interface Producer {
  id: string
  epoch: number
  /** Whether the application has chosen the epoch, so that another write may have had it. */
  mayBeReused: boolean
}

export async function producerOf({ key, fence, epoch }: FenceOptions & { key?: string }): Promise<Producer> {
  if (key != null && fence != null) throw new TypeError("give either key or fence, as a write has only one producer")
  if (epoch != null && typeof fence !== "string") throw new TypeError("epoch needs a fence that is a string")
  if (key != null) return { id: await idOf("key:", checkedText("key", key)), epoch: 0, mayBeReused: false }
  if (fence == null) return { id: randomId(), epoch: 0, mayBeReused: false }
  const isObject = typeof fence === "object"
  const name = checkedText("the fence's name", isObject ? fence.name : fence)
  const drawn = isObject ? fence.nextEpoch() : (epoch ?? epochOfClock())
  if (!Number.isSafeInteger(drawn) || drawn < 0) throw new RangeError("an epoch must be an integer from 0 to 2 ** 53 - 1")
  return { id: await idOf("", name), epoch: drawn, mayBeReused: isObject ? !(fence instanceof LeasedFence) : epoch != null }
}

export function producerHeaders({ id, epoch }: Producer, sequence?: number): Query {
  return { "producer-id": id, "producer-epoch": epoch, "producer-seq": sequence }
}

/**
 * Checks the response to a producer's first write. Weir takes that for a duplicate if another write has had the epoch, but also if
 * the client or a proxy has repeated it. Nothing tells these apart, unless the other has written again.
 */
export function requireUnusedEpoch(producer: Producer, stream: string, hasBody: boolean, status: number, headers: Headers): void {
  const isDuplicate = hasBody ? status === 204 : !headers.has("stream-closed")
  if (!producer.mayBeReused || !isDuplicate) return
  const isOutcomeUnknown = hasBody && headers.get("producer-seq") === "0"
  throw new WeirError("producer-fenced", `${stream} already has a write with this fence and the epoch ${producer.epoch}`, { status: 403, headers, isOutcomeUnknown })
}

/** Pages without TLS lack `crypto.randomUUID`, which is much faster in Node.js. */
export function randomId(): string {
  return crypto.randomUUID?.().replaceAll("-", "") ?? toHex(crypto.getRandomValues(new Uint8Array(16)))
}

/** An empty text is most likely a missing value, which all writes would then share. */
function checkedText(what: string, text: unknown): string {
  if (typeof text !== "string") throw new TypeError(`${what} must be a string, not ${kindOf(text)}`)
  if (text === "") throw new RangeError(`${what} must not be empty`)
  return text
}

/** Percent-encoding leaves no colon, so no text has the id of a key or of a digest. Python's package has the same ids. */
async function idOf(prefix: string, text: string): Promise<string> {
  const plain = LONE_SURROGATE.test(text) ? undefined : prefix + encodeURIComponent(text)
  if (plain && plain.length <= MAX_ID_BYTES) return plain
  // Unlike UTF-8, UTF-16 keeps half of a surrogate pair.
  const units = new DataView(new ArrayBuffer(2 * text.length))
  for (let index = 0; index < text.length; index++) units.setUint16(2 * index, text.charCodeAt(index))
  return `${prefix}sha256:${toHex(new Uint8Array(await crypto.subtle.digest("SHA-256", units.buffer)))}`
}

/** Its random part keeps two writers of the same millisecond apart. */
function epochOfClock(): number {
  return Date.now() * 1000 + Math.floor(Math.random() * 1000)
}

function toHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("")
}
