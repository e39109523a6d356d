import type { ApiRequest } from "../api/http"
import { sendWrite } from "../api/streams"
import { reloadAll } from "../lib/useQuery"
import { CopyAsCurl } from "./CopyAsCurl"
import { Dialog, type DialogProps } from "./Dialog"
import { toast } from "./Toast"

interface Props extends Omit<DialogProps, "onSubmit" | "footer"> {
  /** Builds the request from the form. Throws if the input is invalid. */
  request: () => ApiRequest
  /** The confirmation after success. */
  done: string
  /** The URL to open after success. */
  next?: string
  onDone?: () => void
}

/** A dialog that sends one write. */
export function RequestDialog({ request, done, next, onDone, ...dialog }: Props) {
  const submit = async () => {
    await sendWrite(request())
    dialog.onClose()
    onDone?.()
    toast(done)
    if (next) location.assign(next)
    reloadAll()
  }
  return <Dialog {...dialog} onSubmit={submit} footer={<CopyAsCurl request={request} />} />
}
