import { getUsage, type Totals } from "../api/retention"
import { streamPath } from "../api/streams"
import { mayRead, trimSlashes } from "../lib/grants"
import { useLookups } from "../lib/useLookups"
import { useViewer } from "../lib/viewer"

async function getFolderTotals(folder: string, signal: AbortSignal): Promise<Totals> {
  // As a URL's path, no name can be mistaken for anything else.
  return getUsage(`/${streamPath(trimSlashes(folder))}`, signal)
}

/** The usage of each folder. Asking for each costs what they hold, where their parent may hold a million others. */
export function useFolderTotals(folders: string[]): (folder: string) => Totals | undefined {
  const { administer, grants } = useViewer()
  const readable = folders.filter((folder) => administer || mayRead(grants, trimSlashes(folder)))
  return useLookups(getFolderTotals, readable)
}
