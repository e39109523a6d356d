// Grants such as `read+append:chat`, by the rules of src/auth/grant.rs. The server decides; this only guides the viewer.

/** Whether `path` is `parent` or lies below it. Neither has a slash at its ends, and the empty path is the root. */
export const isWithin = (path: string, parent: string): boolean => !parent || `${path}/`.startsWith(`${parent}/`)

export const trimSlashes = (path: string): string => path.replace(/^\/+|\/+$/g, "")

/** The paths on which the grants give a permission. */
export function grantedPaths(grants: string[], permission: "read" | "subscribe"): string[] {
  const paths = grants.flatMap((grant) => {
    const [, words = "", path = ""] = /^([^:]*):(.*)/.exec(grant) ?? []
    return words.split("+").some((word) => word === permission || word === "all") ? trimSlashes(path) : []
  })
  return [...new Set(paths)]
}

export const mayRead = (grants: string[], path: string): boolean =>
  grantedPaths(grants, "read").some((granted) => isWithin(path, granted))
