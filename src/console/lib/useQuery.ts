import { useEffect, useState } from "preact/hooks"
import { ApiError } from "../api/error"
import { wait } from "./wait"

export interface Query<T> {
  /** The latest result. It outlasts errors, so that a page keeps showing what was last known. */
  data?: T
  error?: ApiError
  reload: () => void
}

const mounted = new Set<() => void>()

/** Reloads every query on the page, after a write. */
export const reloadAll = (): void => mounted.forEach((reload) => reload())

/**
 * Calls `load` with `args`, and again `intervalMs` after each result. `load` must be a stable function, and `args`
 * must survive JSON. Nothing is loaded while `args` is null.
 */
export function useQuery<Args extends unknown[], T>(
  load: (...args: [...Args, AbortSignal]) => Promise<T>,
  args: NoInfer<Args> | null,
  intervalMs?: number,
): Query<T> {
  const key = JSON.stringify(args)
  const [result, setResult] = useState<{ key?: string; data?: T; error?: ApiError }>({})
  const [round, setRound] = useState(0)

  useEffect(() => {
    const args = JSON.parse(key) as Args | null
    if (!args) return
    const controller = new AbortController()
    const { signal } = controller
    const poll = async () => {
      while (!signal.aborted) {
        try {
          const data = await load(...args, signal)
          if (!signal.aborted) setResult({ key, data })
        } catch (error) {
          if (signal.aborted) return
          setResult((last) => ({ key, data: last.key === key ? last.data : undefined, error: ApiError.from(error) }))
        }
        if (intervalMs === undefined) return
        await wait(intervalMs, signal)
      }
    }
    const reload = () => setRound(round + 1)
    mounted.add(reload)
    void poll()
    return () => {
      mounted.delete(reload)
      controller.abort()
    }
  }, [load, key, intervalMs, round])

  const reload = () => {
    setResult({})
    setRound(round + 1)
  }
  return result.key === key ? { data: result.data, error: result.error, reload } : { reload }
}
