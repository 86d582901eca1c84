import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import { createNodeResolver, importX } from "eslint-plugin-import-x";
import globals from "globals";
import typescript from "typescript-eslint";

const TIMERS = ["Timeout", "Interval", "Immediate"].flatMap((kind) => [`set${kind}`, `clear${kind}`]);
const message = "Import it from runtime/timers.ts, because tests may fake the global one.";

const DIRECTIONS = [
  {
    // `Client.worker` creates a worker, and the package's entry points export everything.
    target: ["src/!(index|testing).ts", "src/clients/!(client).ts", "src/!(clients|worker|testing)/**"],
    from: "src/worker",
    message: "Producers must not depend on the worker. Move what both need out of worker/.",
  },
  {
    target: ["src/!(testing).{ts,mts}", "src/!(testing)/**"],
    from: ["src/testing", "src/testing.ts"],
    message: "Only the test kit may use the test kit.",
  },
  {
    target: "src/runtime",
    from: "src",
    except: ["./runtime", "./model"],
    message: "Every folder uses runtime/, so it may depend only on the model.",
  },
];

export default defineConfig(
  { ignores: ["build/", "dist/", "src/generated/"] },
  js.configs.recommended,
  typescript.configs.recommended,
  { languageOptions: { globals: globals.node }, rules: { eqeqeq: "error" } },
  {
    files: ["src/**"],
    extends: [typescript.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname } },
    rules: {
      "@typescript-eslint/switch-exhaustiveness-check": "error",
      "no-restricted-globals": ["error", ...[...TIMERS, "performance"].map((name) => ({ name, message }))],
    },
  },
  {
    files: ["src/**"],
    plugins: { "import-x": importX },
    settings: {
      "import-x/extensions": [".ts", ".mts"],
      "import-x/resolver-next": [createNodeResolver({ extensionAlias: { ".js": [".ts", ".d.ts", ".js"] } })],
    },
    rules: {
      "import-x/no-cycle": ["error", { includeTypes: true, ignoreExternal: true }],
      "import-x/no-restricted-paths": ["error", { basePath: import.meta.dirname, zones: DIRECTIONS }],
      // The other two rules skip an import that they cannot resolve.
      "import-x/no-unresolved": "error",
    },
  },
);
