import { useState } from "preact/hooks"
import type { ApiError } from "../api/error"
import { getViewer } from "../api/viewer"
import { useSubmit } from "../lib/useSubmit"
import { ErrorNotice } from "../ui/ErrorNotice"
import { Field } from "../ui/Field"

interface Props {
  /** Why the previous token no longer works. */
  refusal?: ApiError
  onToken: (token: string) => void
}

export function SignIn({ refusal, onToken }: Props) {
  const [text, setText] = useState("")
  const { submit, busy, error } = useSubmit(async () => {
    const token = text.trim().replace(/^Bearer\s+/i, "")
    if (!/^[ -~]+$/.test(token)) throw new Error("A token consists of printable ASCII characters.")
    await getViewer(token, undefined)
    onToken(token)
  })
  return (
    <main class="centered">
      <form class="card form" onSubmit={submit}>
        <img src="console/icon.svg" alt="" width={40} height={40} />
        <h1>Sign in to Weir</h1>
        <p class="muted">
          Use the operator’s token, a token from <code>weir token create</code>, or a JWT.
        </p>
        <Field
          label="Token"
          type="password"
          hint="It is kept for this tab only."
          required
          autofocus
          value={text}
          onValue={setText}
        />
        <ErrorNotice error={error ?? refusal} />
        <button class="button primary" aria-disabled={busy}>
          Sign in
        </button>
      </form>
    </main>
  )
}
