import { Monitor, Moon, Sun } from "lucide-preact"
import { useState } from "preact/hooks"
import { applyTheme, savedTheme } from "./theme"

const THEMES = [
  { theme: "system", label: "System theme", Icon: Monitor },
  { theme: "light", label: "Light theme", Icon: Sun },
  { theme: "dark", label: "Dark theme", Icon: Moon },
]

export function ThemeSwitch() {
  const [current, setCurrent] = useState(savedTheme)
  const choose = (theme: string) => {
    applyTheme(theme)
    setCurrent(theme)
  }
  return (
    <div class="segments" role="group" aria-label="Theme">
      {THEMES.map(({ theme, label, Icon }) => (
        <button
          key={theme}
          title={label}
          aria-label={label}
          aria-pressed={theme === current}
          onClick={() => choose(theme)}
        >
          <Icon />
        </button>
      ))}
    </div>
  )
}
