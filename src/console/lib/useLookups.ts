import { useEffect, useRef, useState } from "preact/hooks"
import { wait } from "./wait"

/**
 * Looks up what a list does not say about its rows, and returns the results by key as they arrive. A key that has a
 * result is not looked up again. One request at a time leaves the browser's connections to the page.
 * With `retryMs`, the other keys are tried again after that long.
 * `load` must be a stable function, and the keys must survive JSON.
 */
export function useLookups<Key, T>(
  load: (key: Key, signal: AbortSignal) => Promise<T | undefined>,
  keys: Key[],
  retryMs?: number,
): (key: Key) => T | undefined {
  const results = useRef(new Map<string, T>()).current
  const [, setCount] = useState(0)
  const wanted = JSON.stringify(keys)
  useEffect(() => {
    const controller = new AbortController()
    const { signal } = controller
    const missing = () => (JSON.parse(wanted) as Key[]).filter((key) => !results.has(JSON.stringify(key)))
    const loadMissing = async () => {
      for (const key of missing()) {
        // The list stays useful without a result, as when there is no quorum.
        const result = await load(key, signal).catch(() => undefined)
        if (signal.aborted) return
        if (result !== undefined) results.set(JSON.stringify(key), result)
        setCount(results.size)
      }
    }
    const loadAll = async () => {
      while (!signal.aborted && missing().length > 0) {
        await loadMissing()
        if (retryMs === undefined) return
        await wait(retryMs, signal)
      }
    }
    void loadAll()
    return () => controller.abort()
  }, [load, wanted, retryMs, results])
  return (key) => results.get(JSON.stringify(key))
}
