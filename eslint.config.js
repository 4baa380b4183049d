import js from "@eslint/js";
import hooks from "eslint-plugin-react-hooks";
import { defineConfig, globalIgnores } from "eslint/config";
import globals from "globals";
import typescript from "typescript-eslint";

export default defineConfig(
  // The programs of PostgreSQL's drivers are written as their users would write them.
  globalIgnores([
    "**/dist",
    "node/console/built",
    "target",
    "cluster-tests/**/*.{js,mjs,cjs,ts}",
    "!cluster-tests/drivers/schema-tools/*.js",
  ]),
  js.configs.recommended,
  {
    files: ["**/*.{ts,tsx}"],
    extends: [typescript.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { projectService: true } },
    rules: {
      "@typescript-eslint/explicit-function-return-type": ["error", { allowExpressions: true }],
    },
  },
  { files: ["**/*.tsx", "node/console/src/**/*.ts"], extends: [hooks.configs.flat.recommended] },
  { files: ["**/*.js"], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
);
