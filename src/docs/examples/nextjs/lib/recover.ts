import { resume, stop } from "weir-client/ai"
import * as database from "./database"
import { weir } from "./weir"

/** Ends and saves the replies that a new question has left behind, such as that of a killed backend. */
export async function recoverReplies(chat: string): Promise<void> {
  for (const name of database.unsavedReplyNames(chat)) {
    await stop(weir, name)
    await resume(weir, name, { onEnd: ({ message }) => database.saveReply(name, message) })
  }
}
