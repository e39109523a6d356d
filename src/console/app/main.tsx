import { render } from "preact"
import { App } from "./App"
import { applyTheme, savedTheme } from "./theme"

applyTheme(savedTheme())
render(<App />, document.body.appendChild(document.createElement("div")))
