import { type ApiRequest, jsonOf, post, send } from "./http"

/** Each replaces a node's `client_max_*`. 0 means no limit. */
export interface TokenLimits {
  max_requests?: number | null
  max_bytes?: number | null
  max_live_reads?: number | null
  max_creates?: number | null
}

export interface Token {
  name: string
  grants: string[]
  /** In seconds since 1970. */
  expires_at?: number | null
  limits?: TokenLimits
}

export async function listTokens(signal: AbortSignal): Promise<Token[]> {
  return jsonOf<{ tokens: Token[] }>(await send({ path: "v1/tokens" }, signal)).tokens
}

export const createToken = (token: Token, hash: string): ApiRequest => post("v1/tokens", { ...token, hash })

export const limitToken = (name: string, limits: TokenLimits): ApiRequest =>
  post(`v1/tokens/${encodeURIComponent(name)}/limits`, limits)

export const revokeToken = (name: string): ApiRequest => post(`v1/tokens/${encodeURIComponent(name)}/revoke`)
