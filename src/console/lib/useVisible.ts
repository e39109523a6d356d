import { useLayoutEffect, useState } from "preact/hooks"

/** Whether the tab is visible. */
export function useVisible(): boolean {
  const [visible, setVisible] = useState(!document.hidden)
  useLayoutEffect(() => {
    const update = () => setVisible(!document.hidden)
    document.addEventListener("visibilitychange", update)
    return () => document.removeEventListener("visibilitychange", update)
  }, [])
  return visible
}
