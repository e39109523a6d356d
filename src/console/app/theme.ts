import { load, save } from "../lib/storage"

const KEY = "weir-theme"

export const savedTheme = (): string => load("localStorage", KEY) ?? "system"

export function applyTheme(theme: string): void {
  document.documentElement.dataset.theme = theme
  save("localStorage", KEY, theme)
}
