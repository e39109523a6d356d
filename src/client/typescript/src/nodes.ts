/** After so long, a writer tries the client's node again, where it shares requests with the others. */
const DETOUR_MS = 60_000
/** What a node's URL may end with, and each request adds again. */
const SUFFIX = /(\/v1\/stream)?\/*$/

/** Where one writer or call goes after a failure. It ends when the client moves. */
export class Detour {
  node: string | undefined
  /** How often the client had moved when it began. */
  moves = 0
  endsAt = 0
}

/**
 * The addresses of a cluster. Requests go to the current one. A failure may be that of one group, so only what has failed takes
 * a detour over the next nodes. The client follows if its own node serves nothing.
 */
export class Nodes {
  /** How many requests any of them has served. */
  servedCount = 0
  readonly #urls: string[]
  #current: string
  #moves = 0
  #servedAt = -Infinity
  /** Whether an attempt at the current node has failed, and that has served nothing since the attempt began. */
  #isFailing = false

  constructor(urls: string | readonly string[]) {
    this.#urls = [...new Set([urls].flat().map(baseUrl))]
    const [first] = this.#urls
    if (first === undefined) throw new TypeError("nodes must have at least one URL")
    this.#current = first
  }

  get current(): string {
    return this.#current
  }

  get all(): readonly string[] {
    return this.#urls
  }

  get count(): number {
    return this.#urls.length
  }

  /** Moves on to the next node, unless a concurrent request has done so. */
  leave(node: string): void {
    if (node === this.#current) this.#moveTo(this.#after(node))
  }

  choose({ node, moves }: Detour): string {
    return node !== undefined && moves === this.#moves ? node : this.#current
  }

  noteFailure(node: string, detour: Detour, sentAt: number): void {
    if (node === this.#current && this.#servedAt <= sentAt) this.#isFailing = true
    if (node !== this.choose(detour)) return
    detour.node = this.#after(node)
    detour.moves = this.#moves
    detour.endsAt = performance.now() + DETOUR_MS
  }

  /** Notes a success, or a final refusal. */
  noteServed(node: string, detour: Detour): void {
    const now = performance.now()
    this.servedCount++
    if (node === detour.node) this.followIfFailing(detour)
    if (now > detour.endsAt) detour.node = undefined
    if (node !== this.#current) return
    this.#servedAt = now
    this.#isFailing = false
  }

  follow(detour: Detour): void {
    this.#moveTo(this.choose(detour))
  }

  followIfFailing(detour: Detour): void {
    if (this.#isFailing) this.follow(detour)
  }

  #moveTo(node: string): void {
    if (node === this.#current) return
    this.#current = node
    this.#moves++
    this.#servedAt = -Infinity
    this.#isFailing = false
  }

  #after(node: string): string {
    return this.#urls[(this.#urls.indexOf(node) + 1) % this.count] ?? node
  }

  /** What follows a node's URL in `target`, which may also be only that. */
  pathOf(target: string): string {
    if (target.startsWith("/")) return target
    const { href, origin } = new URL(target)
    const node = this.#urls.find((node) => href.startsWith(`${node}/`))
    if (node === undefined) throw new TypeError(`the URL at ${origin} belongs to none of the nodes of this client`)
    return href.slice(node.length)
  }
}

/** A node's URL may have a path, behind a proxy. In a page, it may be only that. */
function baseUrl(text: string): string {
  const page = globalThis.location?.href
  // A server that renders the page constructs its client too, but sends no request with it.
  if (page === undefined && /^\.{0,2}\//.test(text)) return text.replace(SUFFIX, "")
  const url = URL.canParse(text, page) ? new URL(text, page) : undefined
  if (!url || !["http:", "https:"].includes(url.protocol) || url.username || url.search || /\/v1\/streams\/*$/.test(url.pathname)) {
    throw new TypeError("a node's URL must look like http://127.0.0.1:4437, without credentials or a query")
  }
  return url.origin + url.pathname.replace(SUFFIX, "")
}
