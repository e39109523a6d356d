import { useState } from "preact/hooks"
import { send } from "../api/http"
import { createToken } from "../api/tokens"
import { reloadAll } from "../lib/useQuery"
import { Dialog } from "../ui/Dialog"
import { Field } from "../ui/Field"
import { parseExpiry } from "./expiry"
import { LimitFields } from "./LimitFields"
import { formOf, limitsOf } from "./limits"
import { hashOf, newSecret, tokenOf } from "./secrets"

/** The server accepts a pattern, a URL or a list as a path, as streams may have odd names. It would allow nothing. */
function parseGrants(text: string): string[] {
  const grants = text.split("\n").flatMap((line) => line.trim() || [])
  for (const grant of grants) {
    if (/:.*[ ,;](read|append|create|delete|subscribe|administer|all)[+:]/.test(grant)) {
      throw new Error("Write each grant on a line of its own.")
    }
    const meant = grant.replace(/:\/?v1\/stream(\/|$)/, ":").replace(/((?<=:)|\/)\*\*?(\/\*\*?)*\/?$/, "")
    if (meant !== grant)
      throw new Error(`A grant covers all streams below its path: write ${meant.replace(/:$/, ":/")}`)
  }
  return grants
}

/** It offers no curl command, which would create a token whose secret nobody has. */
export function CreateTokenDialog({ onToken, onClose }: { onToken: (token: string) => void; onClose: () => void }) {
  const [secret] = useState(newSecret)
  const [name, setName] = useState("")
  const [grants, setGrants] = useState("")
  const [lifetime, setLifetime] = useState("")
  const [limits, setLimits] = useState(formOf())
  const create = async () => {
    // A browser would resolve the names `.` and `..` in the path that revokes them.
    if (!/^(?!\.\.?$)[a-z\d.-]{1,64}$/i.test(name)) throw new Error("A name has up to 64 letters, digits, “-” and “.”.")
    const token = tokenOf(name, secret)
    const fields = { name, grants: parseGrants(grants), expires_at: parseExpiry(lifetime), limits: limitsOf(limits) }
    await send(createToken(fields, hashOf(token)))
    onClose()
    onToken(token)
    reloadAll()
  }
  return (
    <Dialog title="New token" action="Create" onSubmit={create} onClose={onClose}>
      <Field label="Name" placeholder="chat-backend" required value={name} onValue={setName} />
      <Field
        label="Grants"
        type="multiline"
        placeholder={"all:chat\nread+append:orders"}
        hint="One on each line: read, append, create, delete, subscribe or all, then a path. “/” is all streams. administer:/ allows everything."
        required
        value={grants}
        onValue={setGrants}
      />
      <Field label="Expires after" placeholder="Never" hint="Such as 90 d" value={lifetime} onValue={setLifetime} />
      <LimitFields form={limits} onForm={setLimits} />
    </Dialog>
  )
}
