import { dirname } from "node:path"

/** @type {import("next").NextConfig} */
export default {
  // The model, the view and most packages are shared with the other examples.
  turbopack: { root: dirname(import.meta.dirname) },
  experimental: {
    // A build would otherwise ask the internet for newer versions.
    agentUpgrade: false,
    // Both only slow down the build of so small an application.
    turbopackFileSystemCacheForBuild: false,
    turbopackMinify: false,
  },
}
