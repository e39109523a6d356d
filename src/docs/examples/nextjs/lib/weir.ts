import { Weir } from "weir-client"

const nodes = process.env.NODE_URLS?.split(",") ?? "http://127.0.0.1:4437"
export const weir = new Weir({ nodes, token: process.env.WEIR_TOKEN })
