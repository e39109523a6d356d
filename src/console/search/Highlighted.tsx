import { patternOf } from "./match"

const CHARACTERS_BEFORE_MATCH = 30

interface Props {
  text: string
  find?: string
  limit?: number
  /** How far into the text the first match may lie before the beginning is skipped. */
  reach?: number
}

/** Up to `limit` characters of a text, with the matches of `find` marked. The first match is always among them. */
export function Highlighted({ text, find, limit = Infinity, reach = limit }: Props) {
  const first = find ? text.search(patternOf(find)) : -1
  const from = find && first + find.length > reach ? Math.max(0, first - CHARACTERS_BEFORE_MATCH) : 0
  const shown = text.slice(from, from + limit)
  const pieces = find ? shown.split(new RegExp(`(${patternOf(find).source})`, "iu")) : [shown]
  return (
    <>
      {from > 0 && "…"}
      {pieces.map((piece, index) => (index % 2 ? <mark key={index}>{piece}</mark> : piece))}
      {from + limit < text.length && "…"}
    </>
  )
}
