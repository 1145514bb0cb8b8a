import js from "@eslint/js";
import ts from "typescript-eslint";

// The type-aware rules reject every use of a value of type any.
export default [
  { ignores: ["out/", "dmalloc.d.ts", "eslint.config.js"] },
  js.configs.recommended,
  ...ts.configs.recommendedTypeChecked,
  { languageOptions: { parserOptions: { project: true } }, rules: { eqeqeq: "error" } },
];
