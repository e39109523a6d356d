import assert from "node:assert/strict"
import { test } from "node:test"
import { context, origin } from "./support/browser.mjs"
import { admin, create, nodes, read, serve } from "./support/cluster.mjs"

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

    // The clients' port allows other origins, which shows that the browser is not the obstacle.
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

test("the browser refuses to turn text into markup on the console's page", async (t) => {
  const tab = await openTab(t, origin)
  await assert.rejects(
    tab.evaluate(() => (document.body.innerHTML = "<b>text</b>")),
    /TrustedHTML/,
  )
})
