import { useLayoutEffect, useState } from "preact/hooks"
import { type Params, queryString } from "./url"

export type View =
  "" | "streams" | "stream" | "usage" | "policies" | "subscriptions" | "subscription" | "tokens" | "cluster"

export interface Route {
  view: string
  params: Record<string, string | undefined>
}

export const href = (view: View, params?: Params): string => `#/${view}${queryString(params)}`

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash)
  useLayoutEffect(() => {
    const update = () => setHash(location.hash)
    addEventListener("hashchange", update)
    return () => removeEventListener("hashchange", update)
  }, [])
  const [, view = "", query] = /^#\/?([^?]*)(.*)/.exec(hash) ?? []
  return { view, params: Object.fromEntries(new URLSearchParams(query)) }
}
