const given = new Set<string>()

export function warnOnce(warning: string): void {
  if (!given.has(warning)) console.warn(`weir-client: ${warning}`)
  given.add(warning)
}
