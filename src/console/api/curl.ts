import { queryString } from "../lib/url"
import { type ApiRequest, headersOf } from "./http"
import { currentToken } from "./token"

const quote = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`

/** A POSIX shell command for `request`. It names the token by a variable, so that it is safe to share. */
export function toCurl(request: ApiRequest, clientUrl: string | null): string {
  const { method, path, query, body } = request
  const base =
    clientUrl && path.startsWith("v1/stream") ? clientUrl.replace(/\/?$/, "/") : new URL(".", location.href).href
  const lines = [
    `curl ${method ? `-X ${method} ` : ""}${query?.live ? "-N " : ""}${quote(base + path + queryString(query))}`,
  ]
  if (currentToken()) lines.push('-H "Authorization: Bearer $WEIR_TOKEN"')
  lines.push(...headersOf(request).map(([name, value]) => `-H ${quote(`${name}: ${value}`)}`))
  if (typeof body === "string") {
    lines.push(`--data-raw ${quote(body)}`)
  } else if (body) {
    lines.unshift(`printf '${Array.from(body, (byte) => `\\${byte.toString(8)}`).join("")}' |`)
    lines.push("--data-binary @-")
  }
  return lines.join(" \\\n  ")
}
