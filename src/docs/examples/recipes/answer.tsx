// Shows a reply in React.
import { useEffect, useState } from "react"
import { follow, type PageReply, type PageState } from "weir-client/page"

export function Answer({ url }: { url: string }) {
  const [text, setText] = useState("")
  const [state, setState] = useState<PageState>("waiting")
  const [reply, setReply] = useState<PageReply>()
  useEffect(() => {
    setText("")
    const followed = follow<{ text: string }>(url, { onEvent: (event) => setText((text) => text + event.text), onState: setState })
    setReply(followed)
    return followed.close
  }, [url])
  return (
    <article>
      <p>{text}</p>
      <output>{state}</output>
      <button onClick={() => reply?.stop().catch(alert)}>Stop</button>
    </article>
  )
}
