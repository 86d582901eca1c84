// Compiles the package into dist/, and adds the repository's licences. Arguments go to tsc.
// With `--noCheck` alone, as before tests, a dist/ that is up to date is kept.

import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { findPackageJSON } from "node:module";
import { dirname, join } from "node:path";
import { embedPrograms, guardBuiltins } from "./bundling.mjs";

const STAMP = "build/digest";
const INPUTS = ["src", "scripts", "package.json", "package-lock.json", "tsconfig.json"];

function filesIn(path) {
  return statSync(path).isDirectory() ? readdirSync(path).flatMap((name) => filesIn(join(path, name))) : [path];
}

function digestOf(paths) {
  const hash = createHash("sha256");
  for (const file of paths.filter(existsSync).flatMap(filesIn)) hash.update(`\0${file}\0`).update(readFileSync(file));
  return hash.digest("hex");
}

function compile(args) {
  const tsc = join(dirname(findPackageJSON("@typescript/native", import.meta.url)), "bin/tsc");
  // The output of a source file that has been removed must not be packed.
  rmSync("dist", { recursive: true, force: true });
  const { status } = spawnSync(process.execPath, [tsc, ...args], { stdio: "inherit" });
  guardBuiltins();
  embedPrograms();
  return status ?? 1;
}

const args = process.argv.slice(2);
const inputs = digestOf(INPUTS);
const stamp = () => [inputs, digestOf(["dist"]), ...args.filter((arg) => arg !== "--noCheck")].join(" ");

for (const name of ["LICENSE-APACHE", "LICENSE-MIT"]) copyFileSync(`../../${name}`, name);
if (args.join() !== "--noCheck" || !existsSync(STAMP) || readFileSync(STAMP, "utf8") !== stamp()) {
  process.exitCode = compile(args);
  mkdirSync(dirname(STAMP), { recursive: true });
  writeFileSync(STAMP, process.exitCode === 0 ? stamp() : "");
}
