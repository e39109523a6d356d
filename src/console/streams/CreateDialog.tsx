import { useState } from "preact/hooks"
import { createStream } from "../api/streams"
import { nameIn, parseNewName } from "../lib/input"
import { parseQuantity, SECONDS } from "../lib/quantity"
import { href } from "../lib/route"
import { Field } from "../ui/Field"
import { RequestDialog } from "../ui/RequestDialog"
import { Segments } from "../ui/Segments"

const TYPES = { JSON: "application/json", Text: "text/plain", Binary: "application/octet-stream" }

export function CreateDialog({ prefix, onClose }: { prefix: string; onClose: () => void }) {
  const [name, setName] = useState(prefix)
  const [contentType, setContentType] = useState(TYPES.JSON)
  const [ttl, setTtl] = useState("")
  return (
    <RequestDialog
      title="New stream"
      action="Create"
      done="Stream created"
      next={href("stream", { name: nameIn(name) })}
      onClose={onClose}
      request={() => createStream(parseNewName(name), contentType, parseQuantity(ttl, SECONDS))}
    >
      <Field label="Name" placeholder="chat/lobby" required value={name} onValue={setName} />
      <div class="field-row">
        <Field label="Content type" required value={contentType} onValue={setContentType} />
        <Segments label="Common types" options={TYPES} value={contentType} onValue={setContentType} />
      </div>
      <Field
        label="TTL"
        placeholder="None"
        hint="Deletes the stream after this long without a read or write, such as 12 h."
        value={ttl}
        onValue={setTtl}
      />
    </RequestDialog>
  )
}
