import type { ComponentChildren } from "preact"
import { useLayoutEffect, useRef } from "preact/hooks"
import { useSubmit } from "../lib/useSubmit"
import { ErrorNotice } from "./ErrorNotice"

export interface DialogProps {
  title: string
  /** The label of the submit button. */
  action: string
  /** Colours the submit button, and gives the focus to Cancel. */
  destructive?: boolean
  disabled?: boolean
  footer?: ComponentChildren
  onSubmit: () => Promise<void>
  onClose: () => void
  children: ComponentChildren
}

/** A modal form. The browser traps the focus in it, and closes it on Escape. */
export function Dialog({ title, action, destructive, disabled, footer, onSubmit, onClose, children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null)
  const { submit, busy, error } = useSubmit(onSubmit)
  useLayoutEffect(() => {
    const element = dialog.current
    element?.showModal()
    // Closing it before its removal returns the focus to the button that opened it.
    return () => element?.close()
  }, [])
  // A request that was sent cannot be cancelled, so the dialog stays to show its result.
  const cancel = (event: Event) => (busy && event.cancelable ? event.preventDefault() : onClose())
  return (
    <dialog ref={dialog} aria-label={title} onCancel={cancel}>
      <form class="form" onSubmit={submit}>
        <h2>{title}</h2>
        {children}
        <ErrorNotice error={error} />
        <footer class="spread">
          <div>{footer}</div>
          <div class="row">
            <button type="button" class="button" autofocus={destructive} aria-disabled={busy} onClick={cancel}>
              Cancel
            </button>
            <button
              class={`button ${destructive ? "destructive" : "primary"}`}
              disabled={disabled}
              aria-disabled={busy}
            >
              {action}
            </button>
          </div>
        </footer>
      </form>
    </dialog>
  )
}
