// The programs that the JavaScript tests run.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { delimiter, resolve } from "node:path";
import { env } from "node:process";
import { fileURLToPath, URL } from "node:url";

export const target = resolve(env.CARGO_TARGET_DIR ?? fileURLToPath(new URL("../../target", import.meta.url)));

export const BINARY = resolve(env.ACTA_TEST_ORCHESTRATOR ?? `${target}/debug/orchestrator`);

/** The path of a program, given by its name or its absolute path, if it is installed. */
export function find(name) {
  const paths = env.PATH.split(delimiter).map((folder) => resolve(folder, name));
  return paths.find((path) => existsSync(path));
}

/** The path of a program. A missing one fails the test, because a skip would go unnoticed. */
export function tool(name) {
  return find(name) ?? assert.fail(`${name} is missing; install or build it, or run ./test, which does`);
}
