// The options that mod.rs passes.
import { parseArgs } from "node:util"

const names = ["weir", "ports", "playwright", "chromium"]
export const args = parseArgs({ options: Object.fromEntries(names.map((name) => [name, { type: "string" }])) }).values
