import { Plus } from "lucide-preact"
import { useState } from "preact/hooks"
import { listTokens, revokeToken, type Token } from "../api/tokens"
import { useQuery } from "../lib/useQuery"
import { Badge } from "../ui/Badge"
import { Card } from "../ui/Card"
import { Copyable } from "../ui/Copyable"
import { Loaded } from "../ui/Loaded"
import { Notice } from "../ui/Notice"
import { RequestDialog } from "../ui/RequestDialog"
import { type Column, Table } from "../ui/Table"
import { Time } from "../ui/Time"
import { CreateTokenDialog } from "./CreateTokenDialog"
import { describeLimits } from "./limits"
import { LimitsDialog } from "./LimitsDialog"
import { nameOf } from "./secrets"

function Expiry({ expires_at }: Token) {
  const at = new Date((expires_at ?? NaN) * 1000)
  if (Number.isNaN(at.getTime())) return <>Never</>
  return at.getTime() > Date.now() ? <Time at={at.toISOString()} /> : <Badge tone="warning">Expired</Badge>
}

export function TokenList() {
  const query = useQuery(listTokens, [], 5000)
  const [creating, setCreating] = useState(false)
  const [created, setCreated] = useState<string | null>(null)
  const [limiting, setLimiting] = useState<Token | null>(null)
  const [revoking, setRevoking] = useState<string | null>(null)
  const columns: Column<Token>[] = [
    { title: "Name", cell: ({ name }) => <strong class="name">{name}</strong> },
    {
      title: "Grants",
      cell: ({ grants }) => (
        <div class="row">
          {grants.map((grant) => (
            <code key={grant} class="name">
              {grant}
            </code>
          ))}
        </div>
      ),
    },
    { title: "Expires", cell: (token) => <Expiry {...token} /> },
    { title: "Own limits", cell: ({ limits }) => describeLimits(limits) || "–" },
    {
      title: "Actions",
      class: "end",
      cell: (token) => (
        <>
          <button class="button small" onClick={() => setLimiting(token)}>
            Limits
          </button>{" "}
          <button class="button small danger" onClick={() => setRevoking(token.name)}>
            Revoke
          </button>
        </>
      ),
    },
  ]
  const create = (
    <button class="button small primary" onClick={() => setCreating(true)}>
      <Plus />
      New token
    </button>
  )
  return (
    <>
      {created && (
        <Notice tone="good">
          <strong>Store this token now.</strong> The server keeps only its hash, so it cannot be shown again.
          <Copyable label="Copy token" text={created} />
        </Notice>
      )}
      <Card title="Tokens" aside={create}>
        <Loaded query={query}>
          {(tokens) =>
            tokens.length > 0 ? (
              <Table label="Tokens" columns={columns} rows={tokens} rowKey={({ name }) => name} />
            ) : (
              <p class="list muted">None yet. Give each application a token with only the permissions that it needs.</p>
            )
          }
        </Loaded>
      </Card>
      {creating && <CreateTokenDialog onToken={setCreated} onClose={() => setCreating(false)} />}
      {limiting && <LimitsDialog token={limiting} onClose={() => setLimiting(null)} />}
      {revoking && (
        <RequestDialog
          title="Revoke this token?"
          action="Revoke token"
          done="Token revoked"
          destructive
          request={() => revokeToken(revoking)}
          onDone={() => created && nameOf(created) === revoking && setCreated(null)}
          onClose={() => setRevoking(null)}
        >
          <p>
            All nodes refuse <strong class="name">{revoking}</strong> within a second. The links that it signed stop
            working, and the subscriptions that it created are suspended.
          </p>
        </RequestDialog>
      )}
    </>
  )
}
