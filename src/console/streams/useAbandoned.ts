import { headStream, type StreamEntry } from "../api/streams"
import { useLookups } from "../lib/useLookups"

const RETRY_MS = 3000

/** The time tells a re-created stream from its predecessor. */
type Key = Pick<StreamEntry, "name" | "created_at">

const keyOf = ({ name, created_at }: StreamEntry): Key => ({ name, created_at })

async function isAbandoned({ name }: Key, signal: AbortSignal): Promise<boolean | undefined> {
  const stream = await headStream(name, signal)
  return stream.closed ? stream.abandoned : undefined
}

/** Whether each closed stream was abandoned. A list does not say so, but HEAD does, and renews no TTL. */
export function useAbandoned(entries: StreamEntry[]): (entry: StreamEntry) => boolean | undefined {
  const closed = entries.filter((entry) => entry.closed)
  const resultOf = useLookups(isAbandoned, closed.map(keyOf), RETRY_MS)
  return (entry) => resultOf(keyOf(entry))
}
