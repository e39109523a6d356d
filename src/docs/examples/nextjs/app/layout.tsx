import type { ReactNode } from "react"
import "@examples/style.css"

export const metadata = { title: "Weir chat", icons: "data:," }

export default function Layout({ children }: { children: ReactNode }) {
  return (
    <html lang="en">
      <body>
        <div id="app">{children}</div>
      </body>
    </html>
  )
}
