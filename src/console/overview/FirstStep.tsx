import { Plus } from "lucide-preact"
import { useState } from "preact/hooks"
import { toCurl } from "../api/curl"
import { createStream } from "../api/streams"
import { useViewer } from "../lib/viewer"
import { CreateDialog } from "../streams/CreateDialog"
import { Card } from "../ui/Card"
import { Copyable } from "../ui/Copyable"

const FIRST_STREAM = { ...createStream("hello", "application/json"), body: '{"hello": "world"}' }

export function FirstStep() {
  const { client_url } = useViewer()
  const [creating, setCreating] = useState(false)
  return (
    <Card title="Create your first stream">
      <div class="form">
        <p>
          A stream is a log of messages at a URL. Writers append to it, and readers follow it live from any offset.
          Charts appear here once there is one.
        </p>
        <div class="row">
          <button class="button primary" onClick={() => setCreating(true)}>
            <Plus />
            New stream
          </button>
        </div>
        <div>
          <p class="muted">Or from a terminal, with a first message:</p>
          <Copyable label="Copy as curl" text={toCurl(FIRST_STREAM, client_url)} />
        </div>
      </div>
      {creating && <CreateDialog prefix="" onClose={() => setCreating(false)} />}
    </Card>
  )
}
