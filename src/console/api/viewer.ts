import { jsonOf, send } from "./http"

export interface Viewer {
  auth: boolean
  name: string | null
  administer: boolean
  grants: string[]
  client_url: string | null
}

export async function getViewer(token: string | null, signal: AbortSignal | undefined): Promise<Viewer> {
  return jsonOf(await send({ path: "v1/whoami" }, signal, token))
}
