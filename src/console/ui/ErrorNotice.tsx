import type { ComponentChildren } from "preact"
import type { ApiError } from "../api/error"
import { sentence } from "../lib/format"
import { Notice } from "./Notice"

/** Replaces the details that speak of headers which the console, not the viewer, has set. */
const MESSAGES: Record<string, string> = {
  "precondition-failed": "A stream with this name already exists.",
  "incarnation-mismatch": "The stream was deleted and created again in the meantime. Nothing was changed.",
}

function advice({ code, status }: ApiError): string {
  if (code === "unreachable") return "Check that the node is running, or open the console of another node."
  if (code === "outcome-unknown") return "Check whether it took effect before you try again."
  if (status === 401) return "Sign in with a valid token."
  if (status === 403 && !["not-local", "cross-site", "unknown-host"].includes(code))
    return "Sign in with a token that has this permission."
  if (status === 503) return "The node may be starting, or lack a quorum."
  return ""
}

export function ErrorNotice({ error, children }: { error?: ApiError; children?: ComponentChildren }) {
  if (!error) return null
  const replaced = MESSAGES[error.code]
  return (
    <Notice tone="bad">
      <strong>{replaced ?? sentence(error.message)}</strong> {!replaced && sentence(error.detail ?? "")} {advice(error)}{" "}
      {children}
    </Notice>
  )
}
