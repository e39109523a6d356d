// A browser opens only six HTTP/1.1 connections to a host for all its tabs, so hidden tabs give theirs up.
import { abortable } from "./time.ts"

/** Calls `listener` when the page gets hidden, or shown. Returns a function that cancels this. */
export function onVisibility(isHidden: boolean, listener: () => void): () => void {
  const page: Document | undefined = globalThis.document
  const check = () => page?.hidden === isHidden && listener()
  page?.addEventListener("visibilitychange", check)
  return () => page?.removeEventListener("visibilitychange", check)
}

export async function untilVisible(signal: AbortSignal | undefined): Promise<void> {
  if (!globalThis.document?.hidden) return
  let stopListening = () => {}
  const shown = new Promise<void>((resolve) => (stopListening = onVisibility(false, resolve)))
  await abortable(shown, signal).finally(stopListening)
}
