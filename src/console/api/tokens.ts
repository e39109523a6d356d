import { type ApiRequest, jsonOf, post, send } from "./http"

export interface Token {
  name: string
  grants: string[]
  /** In seconds since 1970. */
  expires_at?: number | null
}

export async function listTokens(signal: AbortSignal): Promise<Token[]> {
  return jsonOf<{ tokens: Token[] }>(await send({ path: "v1/tokens" }, signal)).tokens
}

export const createToken = (token: Token, hash: string): ApiRequest => post("v1/tokens", { ...token, hash })

export const revokeToken = (name: string): ApiRequest => post(`v1/tokens/${encodeURIComponent(name)}/revoke`)
