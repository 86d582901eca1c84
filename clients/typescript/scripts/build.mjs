// Compiles the package into dist/, and adds the repository's licences. Arguments go to tsc.

import { spawnSync } from "node:child_process";
import { copyFileSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { embedPrograms, guardBuiltins } from "./bundling.mjs";

const tsc = createRequire(import.meta.url).resolve("typescript/bin/tsc");
// The output of a source file that has been removed must not be packed.
rmSync("dist", { recursive: true, force: true });
for (const name of ["LICENSE-APACHE", "LICENSE-MIT"]) copyFileSync(`../../${name}`, name);
process.exitCode = spawnSync(process.execPath, [tsc, ...process.argv.slice(2)], { stdio: "inherit" }).status ?? 1;
guardBuiltins();
embedPrograms();
