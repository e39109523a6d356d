// The backend's side: the handlers of a page's three requests.
import type { UIMessage } from "ai"
import { hasType, isMissing, isTransient, type WeirError } from "../errors.ts"
import { signLink } from "../links.ts"
import { isolatesRequests } from "../runtime.ts"
import type { Weir } from "../weir.ts"
import { claim, claimQuickly, withdraw, type ReplyWriter } from "../replies/claim.ts"
import { MemoryStream } from "./memory.ts"
import { begin, copy } from "./model.ts"
import { checkMode, continued, reporter, type RespondOptions, type ResumeOptions, type StopOptions } from "./options.ts"
import { chunksForVersion6, chunksOf } from "./rebuild.ts"
import { relay } from "../replies/relay.ts"
import { FAILURE, followReply, isStopMark, readStored, replyOf, type Claim, type Ticket } from "./reply.ts"
import { acceptsApprovalResponses, replacesOnResume } from "./sdk.ts"
import { stateOf } from "./state.ts"
import { closeIfExists, leaveStopMark } from "../replies/stop.ts"
import { warnOnce } from "../warn.ts"

const LINK_SECONDS = 3600

/** Handles `POST api`: begins a reply, and relays it or tells the page where to read it. The reply goes on without the page. */
export async function respond<Message extends UIMessage = UIMessage>(
  weir: Weir,
  options: RespondOptions<Message>,
): Promise<Response> {
  checkMode(options.mode)
  stateOf(weir).hasRelayed ||= options.mode === "relay"
  let writer: ReplyWriter | undefined
  try {
    writer = await (options.onUnstored ? claimQuickly(weir, options) : claim(weir, options))
  } catch (error) {
    if (!options.onUnstored || !isTransient(error)) throw error
    await options.onUnstored(error as WeirError)
    return respondUnstored(options)
  }
  return respondStored(weir, writer, options)
}

async function respondStored<Message extends UIMessage>(
  weir: Weir,
  writer: ReplyWriter | undefined,
  options: RespondOptions<Message>,
): Promise<Response> {
  const { name } = options
  const onError = reporter(options)
  const fail = async (error: unknown) => {
    // The page may send the same message again.
    if (writer) await withdraw(weir, name, writer)
    throw error
  }
  const chunks = writer && (await begin(writer, options).catch(fail))
  const finish = async () => {
    if (!writer) return reportUnclaimed(weir, options)
    if (chunks) await copy(chunks, writer, options).finally(() => close(weir, name, writer, onError))
    // Unlike a stop, this is a fault: the backend was blocked or cut off for the whole writer timeout.
    const failure: unknown = writer.signal.reason
    if (hasType(failure, "stream-closed") && failure.abandoned) void onError(failure)
    await reportEnd(weir, name, writer.position.incarnation, options)
  }
  const work = finish().catch(onError)
  options.waitUntil?.(work)
  if (options.mode !== "relay") return ticket(weir, name)
  return relay({ follow: (signal) => followReply(weir, name, { signal }), work, onError })
}

async function respondUnstored<Message extends UIMessage>(options: RespondOptions<Message>): Promise<Response> {
  const { name, messages } = options
  const onError = reporter(options)
  const stream = new MemoryStream(name, { type: "start", continues: continued(messages) })
  stream.stopOnAbort(options.requestSignal)
  const chunks = stream.signal.aborted ? undefined : await begin(stream, options)
  const finish = async () => {
    if (chunks) await copy(chunks, stream, options).finally(() => stream.close())
    else stream.close()
    await options.onEnd?.(await replyOf(name, stream.read()))
  }
  const work = finish().catch(onError)
  options.waitUntil?.(work)
  return relay({ follow: (signal) => stream.follow(signal), work, onError })
}

/** Handles `GET api/ID/stream`: gives the page a reply from its beginning, or tells it that there is none. */
export async function resume<Message extends UIMessage = UIMessage>(
  weir: Weir,
  name: string | null | undefined,
  options: ResumeOptions<Message> = {},
): Promise<Response> {
  const { mode, replayEnded } = options
  const onError = reporter(options)
  checkMode(mode)
  const stream = name && (await weir.head(name, { signal: options.signal }))
  if (!stream || isStopMark(stream)) return noContent()
  const ended = options.onEnd && !stream.closed ? sharedEnding(weir, name, stream.incarnation) : Promise.resolve()
  const work = ended.then(() => reportEnd(weir, name, stream.incarnation, options)).catch(onError)
  options.waitUntil?.(work)
  if (stream.closed) await work
  // A `WeirChatTransport` tests its own SDK. Any other page is taken to have the backend's version.
  const replaces = mode !== "relay" || (await replacesOnResume())
  if (stream.closed && !(replayEnded ?? replaces)) return noContent()
  if (mode !== "relay") return ticket(weir, name, stream.closed && !replayEnded)
  const rebuild = (await acceptsApprovalResponses()) ? chunksOf : chunksForVersion6
  return relay({ follow: (signal) => followReply(weir, name, { signal }), rebuild: replaces ? rebuild : undefined, work, onError })
}

/** Handles `DELETE api/ID/stream`: ends a reply in all tabs, and aborts its model on whichever backend it runs. */
export async function stop(weir: Weir, name: string | null | undefined, { mode, signal }: StopOptions = {}): Promise<Response> {
  checkMode(mode)
  if (!mode && stateOf(weir).hasRelayed) warnOnce('stop needs mode: "relay" too; otherwise it cannot stop a reply that has not begun.')
  if (!name) return noContent()
  const existed = await closeIfExists(weir, name, signal)
  // A `WeirChatTransport` repeats a stop that may have come before the reply. A stock page does not.
  if (!existed && mode === "relay") await leaveStopMark(weir, name, signal)
  return noContent()
}

function noContent(): Response {
  return new Response(null, { status: 204, headers: { "cache-control": "no-store" } })
}

async function ticket(weir: Weir, name: string, ended = false): Promise<Response> {
  const link = await signLink((await weir.connection.token.get()) ?? "", name, LINK_SECONDS)
  return Response.json({ name, link, ended: ended || undefined } satisfies Ticket, { headers: { "cache-control": "no-store" } })
}

async function close(weir: Weir, name: string, writer: ReplyWriter, onError: (error: unknown) => void): Promise<void> {
  try {
    await writer.close()
  } catch (error) {
    if (isMissing(error) || hasType(error, "stream-closed")) return
    let isOverQuota = false
    try {
      // Pages would otherwise wait for the writer timeout. If this fails too, they do.
      await weir.append(name, [FAILURE], { incarnation: writer.position.incarnation, close: true })
    } catch (refusal) {
      isOverQuota = hasType(refusal, "quota-exceeded")
      if (!isOverQuota && !hasType(refusal, "stream-closed")) throw error
    }
    onError(error)
    // A bare close would fit, but would pass the reply off as stopped.
    if (isOverQuota) await untilClosed(weir, name)
  }
}

/** The wait outlasts its page, so each reload would add a live read. It is shared wherever writers share requests. */
function sharedEnding(weir: Weir, name: string, incarnation: string): Promise<void> {
  if (!weir.connection.shareRequests || isolatesRequests()) return untilClosed(weir, name)
  const { endings } = stateOf(weir)
  const key = `${incarnation} ${name}`
  const ending = endings.get(key) ?? untilClosed(weir, name).finally(() => endings.delete(key))
  endings.set(key, ending)
  return ending
}

async function untilClosed(weir: Weir, name: string): Promise<void> {
  for await (const { closed } of followReply(weir, name, { offset: "now" })) {
    if (closed) return
  }
}

async function reportEnd<Message extends UIMessage>(
  weir: Weir,
  name: string,
  incarnation: string,
  options: Pick<ResumeOptions<Message>, "onEnd">,
): Promise<void> {
  const batch = options.onEnd && (await readStored(weir, name))
  // Without a claim, the message that the reply continues is unknown, and an empty one must not be saved in its place.
  if (batch?.incarnation === incarnation && batch.messages.length > 0) await options.onEnd?.(await replyOf(name, batch))
}

/** Only the request that was to write the reply knows that a stop mark stands for one. */
async function reportUnclaimed<Message extends UIMessage>(weir: Weir, options: RespondOptions<Message>): Promise<void> {
  if (!options.onEnd) return
  const first: Claim = { type: "start", continues: structuredClone(continued(options.messages)) }
  const abandoned = (await weir.head(options.name))?.abandoned ?? false
  await options.onEnd(await replyOf(options.name, { messages: [first], closed: true, abandoned }))
}
