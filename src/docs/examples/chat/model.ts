import { setTimeout as sleep } from "node:timers/promises"

const SCRIPT = `This reply is scripted, so the example needs no API key. The backend appends each word to a stream, \
and this page follows that stream.

Try reloading now. The page reads the conversation from its last snapshot, and continues with the words that are still \
to come. A second tab with the same address shows the same text.

With three nodes, kill the one named at the top. The backend repeats its unacknowledged appends on another node, and \
the page resumes from its last offset. No word is lost, and none appears twice.`

/** Yields a reply token by token. Replace it with a call to your language model. */
export async function* reply(question: string): AsyncIterable<string> {
  for (const token of [`You asked: “${question}” `, ...SCRIPT.split(/(?<= )/)]) {
    await sleep(150)
    yield token
  }
}
