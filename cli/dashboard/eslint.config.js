import typescript from "typescript-eslint";

const markup = "/^(dangerouslySetInnerHTML|innerHTML|outerHTML|insertAdjacentHTML)$/";

export default [
  ...typescript.configs.strict,
  {
    files: ["src/**/*.{ts,tsx}"],
    rules: {
      "@typescript-eslint/explicit-module-boundary-types": "error",
      "max-lines-per-function": ["error", 70],
      "no-restricted-syntax": ["error", { selector: `[name=${markup}]`, message: "Text from the cluster must stay text." }],
    },
  },
];
