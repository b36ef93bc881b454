import effect from "@effect/eslint-plugin"
import { defineConfig } from "eslint/config"
import tseslint from "typescript-eslint"

const fromEffect = "Take it from Effect (Clock, Random, Effect.sleep, Effect.log, Config), so that tests control it"
const hostGlobals = (...names) => ["error", {
  globals: names.map((name) => ({ name, message: fromEffect })),
  checkGlobalObject: true
}]

export default defineConfig(
  {
    ignores: [
      ".tools",
      "dist",
      "site",
      "bench/.build",
      "examples/next/{.next,next-env.d.ts}",
      "scripts/.build",
      "test/system/faults/.build",
      "src/internal/redis/lua/generated.ts",
      "test/released/.built"
    ]
  },
  tseslint.configs.recommended,
  {
    plugins: { "@effect": effect },
    rules: {
      // The formatter: `npm run format` applies it.
      "@effect/dprint": ["error", {
        config: {
          indentWidth: 2,
          lineWidth: 120,
          semiColons: "asi",
          quoteStyle: "alwaysDouble",
          trailingCommas: "never",
          operatorPosition: "maintain",
          "arrowFunction.useParentheses": "force"
        }
      }],
      "@typescript-eslint/array-type": ["error", { default: "generic" }],
      "@typescript-eslint/consistent-type-imports": "error",
      "@typescript-eslint/no-unused-vars": ["error", { argsIgnorePattern: "^_", varsIgnorePattern: "^_" }],
      // `{}` is a variant without fields in a `Data.TaggedEnum`.
      "@typescript-eslint/no-empty-object-type": "off",
      // A public module may keep the types of its options in a namespace.
      "@typescript-eslint/no-namespace": "off"
    }
  },
  {
    // Messages between processes and faked replies have no type worth writing down.
    files: ["test/**", "bench/**"],
    rules: { "@typescript-eslint/no-explicit-any": "off" }
  },
  {
    files: ["test/**", "effect3/test/**"],
    rules: {
      "no-restricted-properties": ["error", {
        object: "Math",
        property: "random",
        message: "Use `random` of test/support/random.ts, which has a fixed seed"
      }]
    }
  },
  {
    files: ["src/**"],
    rules: {
      "no-console": "error",
      "no-restricted-globals": hostGlobals("setImmediate", "setInterval", "setTimeout"),
      "no-restricted-properties": [
        "error",
        { object: "Date", property: "now", message: fromEffect },
        { object: "Math", property: "random", message: fromEffect },
        { object: "process", allowProperties: ["pid"], message: fromEffect }
      ],
      // The barrel would load all of Effect where nothing shakes the tree.
      "no-restricted-imports": ["error", {
        paths: ["effect", "@effect/platform"].map((name) => ({
          name,
          message: "Import the module itself: import * as Effect from \"effect/Effect\""
        })),
        patterns: [
          { regex: "^(node:)?(console|process|timers)($|/)", message: fromEffect },
          { regex: "^effect-dlock", message: "Use a relative path" }
        ]
      }]
    }
  },
  {
    // Effect has no function that waits until Node has read its sockets.
    files: ["src/internal/runtime/eventLoop.ts"],
    rules: { "no-restricted-globals": hostGlobals("setInterval", "setTimeout") }
  },
  {
    files: ["src/**"],
    ignores: ["src/internal/edition.ts"],
    rules: {
      "no-restricted-syntax": ["error", {
        selector: "MemberExpression[object.name='Effect'][property.name='callback']",
        message: "Use Edition.callback: what it resumes cannot end the step that does"
      }, {
        selector: "NewExpression[callee.name='Date'][arguments.length=0]",
        message: fromEffect
      }]
    }
  }
)
