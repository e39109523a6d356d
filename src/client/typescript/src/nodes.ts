/** The addresses of a cluster. All requests go to one of them, until that fails. */
export class Nodes {
  readonly #urls: string[]
  #current: string

  constructor(urls: string | readonly string[]) {
    this.#urls = [...new Set([urls].flat().map(baseUrl))]
    const [first] = this.#urls
    if (first === undefined) throw new TypeError("nodes must have at least one URL")
    this.#current = first
  }

  get current(): string {
    return this.#current
  }

  get count(): number {
    return this.#urls.length
  }

  /** Moves on to the next node, unless a concurrent request has done so. */
  leave(node: string): void {
    if (node !== this.#current) return
    this.#current = this.#urls[(this.#urls.indexOf(node) + 1) % this.count] ?? node
  }

  /** What follows a node's URL in `target`, which may also be only that. */
  pathOf(target: string): string {
    if (target.startsWith("/")) return target
    const { href, origin } = new URL(target)
    const node = this.#urls.find((node) => href.startsWith(`${node}/`))
    if (node === undefined) throw new TypeError(`this URL of ${origin} is on none of the nodes`)
    return href.slice(node.length)
  }
}

/** A node's URL may have a path, behind a proxy. In a page, it may be only that. */
function baseUrl(text: string): string {
  const page = globalThis.location?.href
  const url = URL.canParse(text, page) ? new URL(text, page) : undefined
  if (!url || !["http:", "https:"].includes(url.protocol) || url.username || url.search) {
    throw new TypeError("a node's URL must look like http://127.0.0.1:4437, without a login or a query")
  }
  return url.origin + url.pathname.replace(/(\/v1\/stream)?\/*$/, "")
}
