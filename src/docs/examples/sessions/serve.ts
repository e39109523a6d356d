// Serves the page, which talks directly to Weir.
import { servePage } from "../serve.ts"
import { nodes } from "../settings.ts"

servePage(new URL("page.tsx", import.meta.url), nodes)
