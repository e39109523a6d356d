import { useState } from "preact/hooks"
import { appendToStream, closeStream, deleteStream, forkStream, type Stream, trimStream } from "../api/streams"
import { formatBytes } from "../lib/format"
import { nameIn, offsetIn, parseNewName } from "../lib/input"
import { href, useRoute } from "../lib/route"
import { parentOf } from "../lib/url"
import { formatOf } from "../messages/rows"
import { viewHref } from "../messages/view"
import { Checkbox } from "../ui/Checkbox"
import { Field } from "../ui/Field"
import { RequestDialog } from "../ui/RequestDialog"

interface Props {
  stream: Stream
  position?: number
  onClose: () => void
}

const INPUTS = {
  json: { placeholder: '{"hello": "world"}', hint: "One JSON value. Each element of an array becomes a message." },
  text: { hint: "Sent as typed. No line break is added." },
  binary: { placeholder: "00 ff 1a", hint: "Bytes in hexadecimal." },
}

function parseHex(text: string): Uint8Array<ArrayBuffer> {
  const pair = /[\da-f]{2}/gi
  if (text.replace(pair, "").trim()) throw new Error("Give two hexadecimal digits for each byte, such as 00 ff 1a.")
  return Uint8Array.from(text.match(pair) ?? [], (digits) => parseInt(digits, 16))
}

export function AppendDialog({ stream, onClose }: Props) {
  const [text, setText] = useState("")
  const [isSnapshot, setIsSnapshot] = useState(false)
  const { as, field } = useRoute().params
  const format = formatOf(stream.contentType)
  return (
    <RequestDialog
      title="Append to the stream"
      action="Append"
      done="Appended"
      next={viewHref(stream, { as, field })}
      onClose={onClose}
      request={() => appendToStream(stream, format === "binary" ? parseHex(text) : text, isSnapshot)}
    >
      <Field label="Message" type="multiline" {...INPUTS[format]} required value={text} onValue={setText} />
      <Checkbox label="Mark as a snapshot, from which readers can start" checked={isSnapshot} onValue={setIsSnapshot} />
    </RequestDialog>
  )
}

export function ForkDialog({ stream, position, onClose }: Props) {
  const [name, setName] = useState(`${stream.name}-fork`)
  const [offset, setOffset] = useState(String(position ?? ""))
  return (
    <RequestDialog
      title="Fork the stream"
      action="Fork"
      done="Fork created"
      next={href("stream", { name: nameIn(name) })}
      onClose={onClose}
      request={() => forkStream(stream, parseNewName(name), offset.trim() ? offsetIn(offset, stream) : undefined)}
    >
      <Field label="Name of the fork" required value={name} onValue={setName} />
      <Field
        label="Offset"
        placeholder="The tail"
        hint="The fork inherits the messages before this offset."
        value={offset}
        onValue={setOffset}
      />
    </RequestDialog>
  )
}

export function TrimDialog({ stream, position, onClose }: Props) {
  const [offset, setOffset] = useState(String(position ?? ""))
  return (
    <RequestDialog
      title="Trim this stream?"
      action="Trim stream"
      done="Stream trimmed"
      destructive
      next={href("stream", { name: stream.name })}
      onClose={onClose}
      request={() => trimStream(stream, offsetIn(offset, stream))}
    >
      <p>
        This drops the messages of <strong class="name">{stream.name}</strong> before the offset, and cannot be undone.
        Forks keep what they inherited.
      </p>
      <Field
        label="Offset"
        hint={`The stream reaches from ${stream.earliest} to ${stream.tail}.`}
        required
        autofocus={position === undefined}
        value={offset}
        onValue={setOffset}
      />
    </RequestDialog>
  )
}

export function CloseDialog({ stream, onClose }: Props) {
  return (
    <RequestDialog
      title="Close this stream?"
      action="Close stream"
      done="Stream closed"
      destructive
      onClose={onClose}
      request={() => closeStream(stream)}
    >
      <p>
        <strong class="name">{stream.name}</strong> stays readable, but takes no more appends. It cannot be reopened.
      </p>
    </RequestDialog>
  )
}

export function DeleteDialog({ stream, onClose }: Props) {
  return (
    <RequestDialog
      title="Delete this stream?"
      action="Delete stream"
      done="Stream deleted"
      destructive
      next={href("streams", { prefix: parentOf(stream.name) })}
      onClose={onClose}
      request={() => deleteStream(stream)}
    >
      <p>
        This deletes <strong class="name">{stream.name}</strong> with its {formatBytes(stream.tail - stream.earliest)}{" "}
        of messages, and cannot be undone. Forks keep what they inherited.
      </p>
    </RequestDialog>
  )
}
