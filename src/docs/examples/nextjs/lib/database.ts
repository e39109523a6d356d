// Stands for your database. A turn is a question, the name of its reply's stream, and the reply once that has ended.
import { DatabaseSync } from "node:sqlite"
import type { UIMessage } from "ai"

type Turn = { name: string; question: string; reply: string | null; stored: 0 | 1 }

const database = new DatabaseSync("chats.db", { timeout: 10_000 })
database.exec(`
  CREATE TABLE IF NOT EXISTS turns (
    id INTEGER PRIMARY KEY, chat TEXT, name TEXT UNIQUE, question TEXT, reply TEXT, stored INTEGER DEFAULT 1
  );
  CREATE INDEX IF NOT EXISTS turns_by_chat ON turns (chat)`)

function turns(chat: string): Turn[] {
  return database.prepare("SELECT * FROM turns WHERE chat = ? ORDER BY id").all(chat) as Turn[]
}

export function saveQuestion(chat: string, name: string, question: UIMessage): void {
  database.prepare("INSERT INTO turns (chat, name, question) VALUES (?, ?, ?)").run(chat, name, JSON.stringify(question))
}

/** Several requests may save the same reply, even after the next question. It keeps its place. */
export function saveReply(name: string, reply: UIMessage): void {
  database.prepare("UPDATE turns SET reply = ? WHERE name = ?").run(JSON.stringify(reply), name)
}

/** Notes that a reply has no stream. */
export function markUnstored(name: string): void {
  database.prepare("UPDATE turns SET stored = 0 WHERE name = ?").run(name)
}

export function loadMessages(chat: string): UIMessage[] {
  const saved = turns(chat).flatMap(({ question, reply }) => (reply ? [question, reply] : [question]))
  return saved.map((json) => JSON.parse(json))
}

export function lastReplyName(chat: string): string | undefined {
  const last = turns(chat).at(-1)
  return last?.stored ? last.name : undefined
}

/** The replies before the last turn that nobody has saved. */
export function unsavedReplyNames(chat: string): string[] {
  const earlier = turns(chat).slice(0, -1)
  return earlier.filter(({ stored, reply }) => stored && !reply).map(({ name }) => name)
}
