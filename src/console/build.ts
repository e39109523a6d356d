// Bundles the console into `dist`, or into the directory given as the argument.
import { readFileSync } from "node:fs"
import { build } from "esbuild"
import manifest from "./package.json"

const notices = Object.entries(manifest.dependencies).map(
  ([name, version]) => `==== ${name} ${version}\n\n${readFileSync(`node_modules/${name}/LICENSE`, "utf8").trim()}\n`,
)

await build({
  entryPoints: [
    { in: "app/main.tsx", out: "console" },
    { in: "styles/index.css", out: "console" },
    { in: "app/index.html", out: "index" },
    { in: "app/icon.svg", out: "icon" },
  ],
  outdir: process.argv[2] ?? "dist",
  loader: { ".html": "copy", ".svg": "copy" },
  bundle: true,
  minify: true,
  format: "esm",
  target: ["chrome123", "firefox124", "safari17.5"],
  legalComments: "none",
  banner: {
    js: `/*! The Weir console (Apache-2.0) includes these packages:\n\n${notices.join("\n")}*/`,
    css: "/*! See console.js for licences. */",
  },
})
