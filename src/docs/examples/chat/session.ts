// The page's client. Its JWT lets it read and delete the streams of its user.
import { Weir } from "weir-client"

export async function post<T>(path: string, body?: object): Promise<T> {
  const response = await fetch(path, { method: "POST", body: JSON.stringify(body) })
  if (!response.ok) throw new Error(await response.text())
  return response.json()
}

const session = () => post<{ user: string; jwt?: string }>("/session")

export const { user } = await session()
// The page follows its chat through an outage of any length, and with this its reply too.
export const weir = new Weir({ nodes: NODES, token: async () => (await session()).jwt, retryForMs: Infinity })
