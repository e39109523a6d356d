// Signs links without asking the server.

/** The value of the parameter `link`, or nothing if this is no token from `weir token create`. */
export async function signLink(token: string, name: string, seconds: number): Promise<string | undefined> {
  if (!(seconds >= 1 && Number.isFinite(seconds))) throw new RangeError("a signed link must be valid for at least a second")
  const tokenName = token.trim().match(/^weir_([^_]+)_/)?.[1]
  if (tokenName === undefined) return undefined
  const bytes = (text: string) => new TextEncoder().encode(text)
  const expiry = Math.ceil(Date.now() / 1000 + seconds)
  const digest = await crypto.subtle.digest("SHA-256", bytes(token.trim()))
  const key = await crypto.subtle.importKey("raw", digest, { name: "HMAC", hash: "SHA-256" }, false, ["sign"])
  const signature = await crypto.subtle.sign("HMAC", key, bytes(`weir link\n${expiry}\n${name}`))
  const base64 = btoa(String.fromCharCode(...new Uint8Array(signature)))
  return `${tokenName}_${expiry}_${base64.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "")}`
}
