import { GitFork, Link, Lock, Plus, Scissors, Trash2 } from "lucide-preact"
import type { Stream } from "../api/streams"
import { href } from "../lib/route"
import { useViewer } from "../lib/viewer"
import { AppendDialog, CloseDialog, DeleteDialog, ForkDialog, TrimDialog } from "./dialogs"

const DIALOGS = { append: AppendDialog, fork: ForkDialog, trim: TrimDialog, close: CloseDialog, delete: DeleteDialog }

export interface Action {
  kind: keyof typeof DIALOGS
  /** The stream as it was when the viewer chose the action. */
  stream: Stream
  position?: number
}

export function ActionButtons({ stream, onAction }: { stream: Stream; onAction: (action: Action) => void }) {
  const { auth } = useViewer()
  const choose = (kind: Action["kind"]) => () => onAction({ kind, stream })
  return (
    <>
      <button class="button primary" disabled={stream.closed} onClick={choose("append")}>
        <Plus />
        Append
      </button>
      <button class="button" onClick={choose("fork")}>
        <GitFork />
        Fork
      </button>
      {auth && (
        <a class="button" href={href("tokens", { stream: stream.name })}>
          <Link />
          Link
        </a>
      )}
      <button class="button" onClick={choose("trim")}>
        <Scissors />
        Trim
      </button>
      <button class="button" disabled={stream.closed} onClick={choose("close")}>
        <Lock />
        Close
      </button>
      <button class="button danger" onClick={choose("delete")}>
        <Trash2 />
        Delete
      </button>
    </>
  )
}

export function ActionDialog({ kind, ...props }: Action & { onClose: () => void }) {
  const Dialog = DIALOGS[kind]
  return <Dialog {...props} />
}
