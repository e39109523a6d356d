import { useEffect, useState } from "preact/hooks"
import { getUsage, type Totals } from "../api/retention"
import { streamPath } from "../api/streams"
import { mayRead, trimSlashes } from "../lib/grants"
import { useViewer } from "../lib/viewer"

/**
 * The usage of each folder, as it arrives. Asking for each costs what the shown folders hold, where
 * their parent may hold a million others. One request at a time leaves the browser's connections to the page.
 */
export function useFolderTotals(folders: string[]): Map<string, Totals> {
  const { administer, grants } = useViewer()
  const [totals, setTotals] = useState(new Map<string, Totals>())
  const key = JSON.stringify(folders.filter((folder) => administer || mayRead(grants, trimSlashes(folder))))
  useEffect(() => {
    const controller = new AbortController()
    const { signal } = controller
    const load = async () => {
      for (const folder of JSON.parse(key) as string[]) {
        // As a URL's path, no name can be mistaken for anything else.
        const usage = await getUsage(`/${streamPath(trimSlashes(folder))}`, signal).catch(() => null)
        if (signal.aborted) return
        // The list stays useful without a figure, as when there is no quorum.
        if (usage) setTotals((known) => new Map(known).set(folder, usage))
      }
    }
    void load()
    return () => controller.abort()
  }, [key])
  return totals
}
