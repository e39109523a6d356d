const TOKEN = /("(?:\\.?|[^"\\])*"?)(\s*:)?|[\w.+-]+|\S/g

/** The first `limit` characters of a JSON value, highlighted and on one line. */
export function JsonText({ source, limit }: { source: string; limit: number }) {
  const tokens = Array.from(source.slice(0, limit).matchAll(TOKEN), ([token, string, colon], index) => {
    if (colon) return `${string}: `
    if (string)
      return (
        <span key={index} class="json-string">
          {string}
        </span>
      )
    if (/\w/.test(token))
      return (
        <span key={index} class="json-literal">
          {token}
        </span>
      )
    return token === "," ? ", " : token
  })
  return (
    <>
      {tokens}
      {source.length > limit && "…"}
    </>
  )
}
