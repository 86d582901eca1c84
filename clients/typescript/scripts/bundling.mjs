// Makes dist/ work inside an application's bundle, which has none of the package's files and may have no `require`.

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { buildSync } from "esbuild";

const PROGRAMS = {
  STANDBY_THREAD: "src/worker/standby-thread.ts",
  HEALTH_THREAD: "src/worker/health/thread.ts",
  CHILD_PROCESS: "src/worker/isolation/main.ts",
};

/** In an ES module from esbuild, `require` throws. It is tried first, because instrumentation hooks into it. */
export function guardBuiltins() {
  for (const name of readdirSync("dist", { recursive: true }).filter((name) => name.endsWith(".js"))) {
    const path = join("dist", name);
    const guarded = "(() => { try { return $&; } catch { return process.getBuiltinModule($1); } })()";
    writeFileSync(path, readFileSync(path, "utf8").replaceAll(/require\(("node:[\w/]+")\)/g, guarded));
  }
}

function sourceOf(entry, define) {
  const options = { bundle: true, minify: true, platform: "node", target: "node26", write: false };
  const [{ text }] = buildSync({ entryPoints: [entry], define, ...options }).outputFiles;
  return JSON.stringify(`(() => {${text}})()`);
}

/** Writes the module that src/worker/programs.d.ts describes. */
export function embedPrograms() {
  const define = { ORPHAN_THREAD: sourceOf("src/worker/isolation/orphan-thread.ts") };
  const lines = Object.entries(PROGRAMS).map(([name, entry]) => `exports.${name} = ${sourceOf(entry, define)};\n`);
  writeFileSync("dist/worker/programs.js", lines.join(""));
}
