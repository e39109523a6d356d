import { load, save } from "../lib/storage"

const KEY = "weir-token"
let token = load("sessionStorage", KEY)

export const currentToken = (): string | null => token

export function setToken(value: string | null): void {
  token = value
  save("sessionStorage", KEY, value)
}
