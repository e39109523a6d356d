// A page in a real browser, of another origin than the server's, with the official packages' own builds in it.
import { readFile } from "node:fs/promises"
import { createServer } from "node:http"
import { chromium } from "playwright-core"
import { listen } from "../kit/node/ports.mjs"

const built = (name) => readFile(new URL(`node_modules/@durable-streams/${name}/dist/index.js`, import.meta.url))

// For a browser's start, and for a page, on a busy machine.
const TIMEOUT_MS = 120_000

const imports = { "@durable-streams/client": "/client.js" }
const files = {
  "/": ["text/html", `<!doctype html><script type="importmap">${JSON.stringify({ imports })}</script>`],
  "/client.js": ["text/javascript", await built("client")],
  "/transport.js": ["text/javascript", await built("aisdk-transport")],
}

/**
 * Opens a page in the browser at `executablePath`. `api` answers its requests to its own origin, by method and path.
 * `reload` opens it anew, with the same browser's cache.
 */
export async function openPage(executablePath, api = {}) {
  const server = createServer(async (request, response) => {
    const answer = await api[`${request.method} ${request.url}`]?.()
    if (answer) {
      response.writeHead(answer.status, Object.fromEntries(answer.headers)).end(await answer.text())
      return
    }
    const [type, body] = files[request.url] ?? ["text/plain"]
    response.writeHead(body ? 200 : 404, { "Content-Type": type }).end(body)
  })
  const port = await listen(server)
  // Tests run as root in containers, where the browser's own sandbox cannot be set up.
  // It does not know the CAs of tests either.
  const args = ["--no-sandbox", "--ignore-certificate-errors"]
  const browser = await chromium.launch({ executablePath, args, timeout: TIMEOUT_MS })
  const page = await browser.newPage()
  page.setDefaultTimeout(TIMEOUT_MS)
  await page.goto(`http://127.0.0.1:${port}/`)
  return {
    run: (program, argument) => page.evaluate(program, argument),
    reload: () => page.reload(),
    close: async () => {
      await browser.close()
      server.close()
    },
  }
}
