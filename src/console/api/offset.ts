// An offset encodes a position: the number of stored bytes before it. See src/protocol/offset.rs.

const PREFIX = "0000000000000000_"

export const formatOffset = (position: number): string => PREFIX + String(position).padStart(16, "0")

/** The position of an offset, which may lack its leading zeros. */
export function parseOffset(text: string): number {
  const position = Number(/^(?:0{16}_)?(\d{1,16})$/.exec(text.trim())?.[1])
  if (Number.isSafeInteger(position)) return position
  throw new Error(`“${text}” is not an offset. Give one such as ${formatOffset(4096)}, or just 4096.`)
}
