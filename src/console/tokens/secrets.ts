// Tokens and links, as src/auth/token.rs and link.rs make them. Web Crypto has no hashes on plain HTTP.
import { hmac } from "@noble/hashes/hmac"
import { sha256 } from "@noble/hashes/sha2"
import { bytesToHex } from "@noble/hashes/utils"

const SECRET_BYTES = 32

const base64url = (bytes: Uint8Array): string =>
  btoa(String.fromCharCode(...bytes))
    .replaceAll("+", "-")
    .replaceAll("/", "_")
    .replaceAll("=", "")

export const newSecret = (): string => base64url(crypto.getRandomValues(new Uint8Array(SECRET_BYTES)))

export const tokenOf = (name: string, secret: string): string => `weir_${name}_${secret}`

/** Undefined for the operator's token and for JWTs. */
export const nameOf = (token: string): string | undefined => /^weir_([a-zA-Z\d.-]{1,64})_/.exec(token)?.[1]

export const hashOf = (token: string): string => bytesToHex(sha256(token))

/** The parameter `link`, which reads one stream until a time in seconds since 1970. */
export const signLink = (token: string, stream: string, expiresAt: number): string =>
  `${nameOf(token)}_${expiresAt}_${base64url(hmac(sha256, sha256(token), `weir link\n${expiresAt}\n${stream}`))}`
