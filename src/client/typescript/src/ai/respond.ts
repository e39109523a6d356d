// The backend's side: the handlers of a page's three requests.
import type { UIMessage, UIMessageChunk } from "ai"
import { checked } from "../arguments.ts"
import { forPage } from "../errors.ts"
import { signLink } from "../links.ts"
import { Draft, type Outcome } from "../replies/draft.ts"
import { reporter, type Format } from "../replies/format.ts"
import { noContent, Relay } from "../replies/relay.ts"
import { findReply, followReply, readClaimed, untilClosed } from "../replies/stored.ts"
import { isolatesRequests } from "../runtime.ts"
import type { Weir } from "../weir.ts"
import { begin, copy } from "./model.ts"
import { checkMode, continued, type RespondOptions, type ResumeOptions, type StopOptions } from "./options.ts"
import { chunksForVersion6, chunksOf } from "./rebuild.ts"
import { FAILURE, replyOf, type Claim, type ReplyBatch, type Ticket } from "./reply.ts"
import { acceptsApprovalResponses, replacesOnResume } from "./sdk.ts"
import { ChunkView } from "./view.ts"

const LINK_SECONDS = 3600
/** The model's own `finish` marks a complete reply, and only the writer timeout an interrupted one. */
const ENDINGS = { complete: [], failed: [FAILURE], interrupted: undefined }

/** The waits for the ends of replies, by incarnation and name. */
const endingsByClient = new WeakMap<Weir, Map<string, Promise<void>>>()

/** Handles `POST api`: begins a reply, and relays it or tells the page where to read it. The reply goes on without the page. */
export async function respond<Message extends UIMessage = UIMessage>(
  weir: Weir,
  options: RespondOptions<Message>,
): Promise<Response> {
  const { name, mode, onEnd, onFinish } = checked(options)
  checkMode(mode)
  if (options.instant && mode !== "relay") throw new TypeError('instant needs mode: "relay", as a page in direct mode reads from Weir')
  const onBatch = onEnd && (async (batch: ReplyBatch) => onEnd(await replyOf(name, batch)))
  const onOutcome = onFinish && (async ({ batch, isStored }: Outcome<UIMessageChunk>) => onFinish({ ...(await replyOf<Message>(name, batch)), isStored }))
  const draft = await forPage(Draft.begin(weir, formatOf(options.messages), { ...options, onEnd: onBatch, onFinish: onOutcome }))
  const chunks = await begin(draft, options).catch(async (error) => {
    // The page may send the same message again.
    await draft.withdraw()
    throw error
  })
  const relayed = mode === "relay" || draft.isUnstored ? draft.relay(new ChunkView()) : undefined
  void draft.run(async () => chunks && copy(chunks, draft, options))
  options.waitUntil?.(draft.done)
  return relayed ?? ticket(weir, name)
}

function formatOf(messages: readonly UIMessage[]): Format<UIMessageChunk> {
  const claim: Claim = { type: "start", continues: continued(messages) }
  return { claim, ending: (state) => ENDINGS[state] }
}

/** Handles `GET api/ID/stream`: gives the page a reply from its beginning, or tells it that there is none. */
export async function resume<Message extends UIMessage = UIMessage>(
  weir: Weir,
  name: string | null | undefined,
  options: ResumeOptions<Message> = {},
): Promise<Response> {
  const { mode, replayEnded } = checked(options)
  const onError = reporter(options)
  checkMode(mode)
  const stream = await forPage(findReply(weir, name, options.signal))
  if (!name || !stream) return noContent()
  const ended = options.onEnd && !stream.closed ? sharedEnding(weir, name, stream.incarnation) : Promise.resolve()
  const work = ended.then(() => reportEnd(weir, name, stream.incarnation, options)).catch(onError)
  options.waitUntil?.(work)
  if (stream.closed) await work
  // A `WeirChatTransport` tests its own SDK. Any other page is taken to have the backend's version.
  const replaces = mode !== "relay" || (await replacesOnResume())
  if (stream.closed && !(replayEnded ?? replaces)) return noContent()
  if (mode !== "relay") return ticket(weir, name, stream.closed && !replayEnded)
  const rebuild = (await acceptsApprovalResponses()) ? chunksOf : chunksForVersion6
  const follow = (signal: AbortSignal) => followReply<UIMessageChunk>(weir, name, { signal })
  const page = new Relay({ view: new ChunkView(replaces ? rebuild : undefined), follow, work, onError })
  page.readStored()
  return page.response
}

/** Handles `DELETE api/ID/stream`: ends a reply in all tabs, and aborts its model on whichever backend it runs. A reply that has not begun yet starts no model. */
export async function stop(weir: Weir, name: string | null | undefined, options: StopOptions = {}): Promise<Response> {
  await weir.replies.stop(name, options)
  return noContent()
}

async function ticket(weir: Weir, name: string, ended = false): Promise<Response> {
  const link = await signLink((await weir.connection.credential().get()) ?? "", name, LINK_SECONDS)
  return Response.json({ name, link, ended: ended || undefined } satisfies Ticket, { headers: { "cache-control": "no-store" } })
}

/** The wait outlasts its page, so each reload would add a live read. It is shared among callers with the same credentials. */
function sharedEnding(weir: Weir, name: string, incarnation: string): Promise<void> {
  if (!weir.connection.hasOneIdentity || isolatesRequests()) return untilClosed(weir, name)
  const endings = endingsByClient.get(weir) ?? new Map<string, Promise<void>>()
  endingsByClient.set(weir, endings)
  const key = `${incarnation} ${name}`
  const ending = endings.get(key) ?? untilClosed(weir, name).finally(() => endings.delete(key))
  endings.set(key, ending)
  return ending
}

async function reportEnd<Message extends UIMessage>(weir: Weir, name: string, incarnation: string, { onEnd }: ResumeOptions<Message>): Promise<void> {
  const batch = onEnd && (await readClaimed<UIMessageChunk>(weir, name, incarnation))
  if (batch) await onEnd(await replyOf(name, batch))
}
