import { toCurl } from "../api/curl"
import type { ApiRequest } from "../api/http"
import { useViewer } from "../lib/viewer"
import { CopyButton } from "./CopyButton"

export function CopyAsCurl({ request }: { request: () => ApiRequest }) {
  const { client_url } = useViewer()
  let command
  try {
    command = toCurl(request(), client_url)
  } catch {
    // The input is incomplete, which disables the button. Submitting the form shows why.
  }
  return <CopyButton label="Copy as curl" text={command} />
}
