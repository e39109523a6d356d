import { listAnswers } from "../api/subscriptions"
import { sentence } from "../lib/format"
import { useQuery } from "../lib/useQuery"
import { Badge } from "../ui/Badge"
import { Card } from "../ui/Card"
import { Loaded } from "../ui/Loaded"
import { Time } from "../ui/Time"

/** What a webhook's receiver has responded, the newest first. */
export function Responses({ id }: { id: string }) {
  const query = useQuery(listAnswers, [id], 3000)
  return (
    <Card title="Last responses">
      <Loaded query={query}>
        {(answers) => (
          <ol class="list">
            {answers.map(({ at, status, failure }, index) => (
              <li key={index} class="response">
                <Badge tone={failure ? "bad" : "good"}>{status ?? "No response"}</Badge>
                <p class="muted">{failure && sentence(failure)}</p>
                <small>
                  <Time at={at} />
                </small>
              </li>
            ))}
            {answers.length === 0 && <li class="muted">Nothing has been sent yet.</li>}
          </ol>
        )}
      </Loaded>
    </Card>
  )
}
