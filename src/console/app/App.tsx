import { useState } from "preact/hooks"
import { getViewer } from "../api/viewer"
import { currentToken, setToken } from "../api/token"
import { useQuery } from "../lib/useQuery"
import { ViewerContext } from "../lib/viewer"
import { Loaded } from "../ui/Loaded"
import { Toast } from "../ui/Toast"
import { Pages } from "./Pages"
import { Sidebar } from "./Sidebar"
import { SignIn } from "./SignIn"

/** Shows the token prompt or the console. Polling the viewer notices a token that expires or is revoked. */
export function App() {
  const [token, showToken] = useState(currentToken)
  const query = useQuery(getViewer, [token], 5000)
  const changeToken = (token: string | null) => {
    setToken(token)
    showToken(token)
  }

  const viewer = query.data
  const needsToken = viewer?.auth && !token
  // Without a quorum a node cannot verify revocable tokens, but it still accepts the operator's.
  const unverified = token && !viewer && query.error
  if (needsToken || unverified || query.error?.status === 401) {
    return <SignIn refusal={token ? query.error : undefined} onToken={changeToken} />
  }
  if (!viewer) {
    return (
      <main class="centered">
        <Loaded query={query}>{() => null}</Loaded>
      </main>
    )
  }
  return (
    <ViewerContext.Provider value={viewer}>
      <div class="shell">
        <Sidebar onSignOut={() => changeToken(null)} />

        <Pages />
      </div>
      <Toast />
    </ViewerContext.Provider>
  )
}
