// The examples take the URLs of the nodes from their arguments, and their secrets from files.
import { readFileSync } from "node:fs"

const read = (path: string | undefined) => path && readFileSync(path, "utf8").trim()

export const nodes = process.argv.length > 2 ? process.argv.slice(2) : ["http://127.0.0.1:4437"]
export const token = read(process.env.WEIR_TOKEN_FILE)
export const jwtSecret = read(process.env.JWT_SECRET_FILE)
