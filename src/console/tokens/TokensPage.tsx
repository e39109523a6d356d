import { KeyRound } from "lucide-preact"
import { useViewer } from "../lib/viewer"
import { Empty } from "../ui/Empty"
import { PageHeader } from "../ui/PageHeader"
import { LinkForm } from "./LinkForm"
import { TokenList } from "./TokenList"

export function TokensPage({ stream }: { stream: string }) {
  const { auth, administer } = useViewer()
  return (
    <>
      <PageHeader title="Tokens and links" />
      {auth && administer && <TokenList />}
      {auth ? (
        <LinkForm key={stream} stream={stream} />
      ) : (
        <Empty icon={KeyRound} title="Authentication is off">
          Anyone who reaches the server can read and write every stream. For tokens and signed links, start the nodes
          with <code>--auth-token-file</code>.
        </Empty>
      )}
    </>
  )
}
