import assert from "node:assert/strict"
import { test } from "node:test"
import { context, origin, OTHER_SITE } from "./support/browser.mjs"
import { admin, create, head, nodes, read, serve } from "./support/cluster.mjs"

async function openTab(t, url) {
  const tab = await context.newPage()
  t.after(() => tab.close())
  await tab.goto(url)
  return tab
}

// To a browser, another port is the same site, and another host is not.
for (const host of ["127.0.0.1", "localhost"]) {
  test(`a page on another port of ${host} can neither read nor drive the admin port`, async (t) => {
    const name = `private/${host}`
    await create(name, "secret", { "Content-Type": "text/plain" })
    const port = await serve(t, (_, response) =>
      response.setHeader("Content-Type", "text/html").end(`<iframe src="${origin}/"></iframe>`),
    )
    const tab = await openTab(t, `http://${host}:${port}/`)
    const attempt = (...request) =>
      tab.evaluate(
        (request) =>
          fetch(...request).then(
            (response) => response.text(),
            () => "blocked",
          ),
        request,
      )

    // The client port allows local pages, which shows that the browser is not the obstacle.
    assert.equal(await attempt(`http://${nodes[0].client}/v1/stream/${name}`), "secret")
    for (const path of [`v1/stream/${name}`, "v1/streams", "v1/cluster", "v1/whoami", "metrics"]) {
      assert.equal(await attempt(`${origin}/${path}`), "blocked", path)
    }
    await attempt(`${origin}/v1/stream/${name}`, { method: "DELETE" })
    for (const path of [`stream/${name}`, `cluster/nodes/${nodes[2].id}/decommission`]) {
      await attempt(`${origin}/v1/${path}`, { method: "POST", mode: "no-cors", body: "{}" })
      await attempt(`${origin}/v1/${path}`, {
        method: "POST",
        headers: { "Content-Type": "application/json" },
        body: "{}",
      })
    }
    assert.equal(await read(name), "secret")
    assert.deepEqual(
      (await admin("cluster")).nodes.map(({ state }) => state),
      Array(3).fill("active"),
    )
    assert.match(await tab.frames()[1].evaluate(() => location.href), /^chrome-error:/)
  })
}

test("the client port serves a page on localhost, and gives a page of another site nothing", async (t) => {
  const port = await serve(t, (_, response) => response.setHeader("Content-Type", "text/html").end("<p>A page</p>"))
  const url = `http://${nodes[0].client}/v1/stream/sites/secret`
  async function visit(host) {
    await create("sites/secret", "secret", { "Content-Type": "text/plain" })
    const tab = await openTab(t, `http://${host}:${port}/`)
    return tab.evaluate(async (url) => {
      async function outcome(url, init) {
        const response = await fetch(url, init)
        return response.ok ? response.status : (await response.json()).type
      }
      const source = new EventSource(`${url}?offset=-1&live=sse`)
      const event = await new Promise((resolve) => {
        source.addEventListener("data", ({ data }) => resolve(data))
        source.onerror = () => resolve("refused")
      })
      source.close()
      // A browser sends this one without asking the server first.
      await fetch(url, { method: "POST", mode: "no-cors", body: "!" }).catch(() => {})
      const read = await outcome(url)
      const list = await outcome(new URL("/v1/streams", url))
      return { event, read, list, create: await outcome(`${url}-${location.hostname}`, { method: "PUT" }) }
    }, url)
  }

  const refusal = "urn:weir:problem:cross-site"
  assert.deepEqual(await visit(OTHER_SITE), { event: "refused", read: refusal, list: refusal, create: refusal })
  assert.equal(await read("sites/secret"), "secret")
  assert.equal((await head(`sites/secret-${OTHER_SITE}`)).status, 404)

  // A site can also point its own name at this machine, which makes the port its own origin.
  const tab = await openTab(t, `http://${OTHER_SITE}:${port}/`)
  assert.equal((await tab.goto(url.replace("127.0.0.1", OTHER_SITE))).status(), 403)

  assert.deepEqual(await visit("localhost"), { event: "secret", read: 200, list: 200, create: 201 })
  assert.equal(await read("sites/secret"), "secret!")
})

test("the browser refuses to turn text into markup on the console's page", async (t) => {
  const tab = await openTab(t, origin)
  await assert.rejects(
    tab.evaluate(() => (document.body.innerHTML = "<b>text</b>")),
    /TrustedHTML/,
  )
})
