import { useState } from "preact/hooks"
import { streamPath } from "../api/streams"
import { currentToken } from "../api/token"
import { getViewer } from "../api/viewer"
import { mayRead } from "../lib/grants"
import { nameIn } from "../lib/input"
import { useSubmit } from "../lib/useSubmit"
import { useViewer } from "../lib/viewer"
import { Card } from "../ui/Card"
import { Copyable } from "../ui/Copyable"
import { ErrorNotice } from "../ui/ErrorNotice"
import { Field } from "../ui/Field"
import { parseExpiry } from "./expiry"
import { nameOf, signLink } from "./secrets"

/** Signs a link in the browser, after the server has confirmed that the token may read the stream. */
export function LinkForm({ stream: initial }: { stream: string }) {
  const { client_url } = useViewer()
  const ownName = nameOf(currentToken() ?? "")
  const [input, setInput] = useState({ stream: initial, lifetime: "1 h", token: "", server: client_url ?? "" })
  const [link, setLink] = useState<{ input: typeof input; url: string }>()
  const { submit, busy, error } = useSubmit(async () => {
    const [stream, token] = [nameIn(input.stream), input.token.trim() || (currentToken() ?? "")]
    const [path, expiresAt] = [streamPath(stream), parseExpiry(input.lifetime)]
    if (!expiresAt) throw new Error("Say how long the link is valid.")
    if (!/^https?:\/\/[^?#\s]+$/.test(input.server))
      throw new Error("The server must be a URL such as https://example.org")
    if (!nameOf(token) || !/^[ -~]+$/.test(token)) throw new Error("The operator’s token and JWTs cannot sign links.")
    const { grants } = await getViewer(token, undefined)
    if (!mayRead(grants, stream)) throw new Error(`The token ${nameOf(token)} may not read this stream.`)
    setLink({ input, url: `${input.server.replace(/\/+$/, "")}/${path}?link=${signLink(token, stream, expiresAt)}` })
  })
  const field = (name: keyof typeof input) => ({
    value: input[name],
    onValue: (value: string) => setInput({ ...input, [name]: value }),
  })
  return (
    <Card title="Signed link">
      <form class="form" onSubmit={submit}>
        <p class="muted">
          A link lets anyone read one stream, until it expires or its token ends. For an <code>EventSource</code>, add{" "}
          <code>&offset=-1&live=sse</code>.
        </p>
        <div class="field-row">
          <Field label="Stream" placeholder="chat/lobby" required {...field("stream")} />
          <Field label="Valid for" required {...field("lifetime")} />
        </div>
        <div class="field-row">
          <Field
            label="Signing token"
            type="password"
            placeholder={ownName ? `Your own, ${ownName}` : "weir_…"}
            hint="One that may read the stream. It is not stored."
            required={!ownName}
            {...field("token")}
          />
          <Field label="Server" hint="As the link’s readers know it." required {...field("server")} />
        </div>
        <ErrorNotice error={error} />
        <div class="row">
          <button class="button primary" aria-disabled={busy}>
            Sign link
          </button>
        </div>
        {link?.input === input && <Copyable label="Copy link" text={link.url} />}
      </form>
    </Card>
  )
}
