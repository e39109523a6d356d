import js from "@eslint/js";
import hooks from "eslint-plugin-react-hooks";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  { ignores: ["src/console/dist", "src/client/typescript/dist", "**/.next", "**/next-env.d.ts", "**/fastapi/page.js"] },
  js.configs.recommended,
  ...typescript.configs.recommended.map((config) => ({ ...config, files: ["**/*.{ts,tsx}"] })),
  {
    files: ["src/console/**/*.{ts,tsx}", "src/docs/**/*.tsx"],
    plugins: { hooks },
    rules: { "hooks/rules-of-hooks": "error", "hooks/exhaustive-deps": "error" },
  },
  { languageOptions: { globals: { ...globals.node, ...globals.browser } } },
];
