export type Params = Record<string, string | number | undefined>

/** Percent-encodes all but the slashes. */
export const encodePath = (path: string): string => encodeURIComponent(path).replaceAll("%2F", "/")

/** A query with its `?`, without the parameters that are empty. */
export function queryString(params: Params = {}): string {
  const pairs = Object.entries(params)
    .filter(([, value]) => value !== undefined && value !== "")
    .map(([key, value]) => `${key}=${encodePath(String(value))}`)
  return pairs.length > 0 ? `?${pairs.join("&")}` : ""
}

/** The path up to and including its last slash. */
export const parentOf = (path: string): string => path.slice(0, path.lastIndexOf("/") + 1)
