import { Chat } from "@examples/relay-chat"
import * as database from "@/lib/database"

export default async function Page({ params }: { params: Promise<{ id: string }> }) {
  const { id } = await params
  return <Chat id={id} messages={database.loadMessages(id)} />
}
