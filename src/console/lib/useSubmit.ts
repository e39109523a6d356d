import { useState } from "preact/hooks"
import { ApiError } from "../api/error"

interface Submission {
  submit: (event: Event) => void
  busy: boolean
  error?: ApiError
}

/** Runs a form's action, one at a time, and keeps its error. */
export function useSubmit(action: () => Promise<void>): Submission {
  const [state, setState] = useState<Omit<Submission, "submit">>({ busy: false })
  const submit = (event: Event) => {
    event.preventDefault()
    if (state.busy) return
    setState({ busy: true })
    action().then(
      () => setState({ busy: false }),
      (error: unknown) => setState({ busy: false, error: ApiError.from(error) }),
    )
  }
  return { ...state, submit }
}
