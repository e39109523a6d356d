import type { ComponentChildren } from "preact"
import type { Query } from "../lib/useQuery"
import { ErrorNotice } from "./ErrorNotice"
import { Notice } from "./Notice"

interface Props<T> {
  query: Query<T>
  children: (data: T) => ComponentChildren
}

/** Shows a query's data, or that it is loading, stale or has failed. */
export function Loaded<T extends object>({ query: { data, error, reload }, children }: Props<T>) {
  return (
    <>
      <ErrorNotice error={error}>
        {data
          ? "Showing the last known state."
          : error?.transient && (
              <button type="button" class="link" onClick={reload}>
                Try again
              </button>
            )}
      </ErrorNotice>
      {!error && data && "stale" in data && data.stale === true && (
        <Notice tone="warning">
          No quorum responded in time. This is the node’s own copy, which may be out of date.
        </Notice>
      )}
      {data ? children(data) : !error && <Loading />}
    </>
  )
}

export function Loading() {
  return (
    <p class="loading" role="status">
      Loading…
    </p>
  )
}
