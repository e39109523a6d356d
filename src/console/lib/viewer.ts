import { createContext } from "preact"
import { useContext } from "preact/hooks"
import type { Viewer } from "../api/viewer"

export const ViewerContext = createContext<Viewer | null>(null)

export function useViewer(): Viewer {
  const viewer = useContext(ViewerContext)
  if (!viewer) throw new Error("useViewer needs a ViewerContext")
  return viewer
}
