// Loads the optional packages that an application has installed.

import { createRequire } from "node:module";
import { join } from "node:path";
import { ActaError } from "../errors.js";

/** The package is resolved at run time, so that a bundler does not look for it. */
export function load(name: string): unknown {
  const require = createRequire(join(process.cwd(), "package.json"));
  let path: string;
  try {
    // A bundle that is an ES module has no `__dirname`.
    const paths = typeof __dirname === "string" ? [process.cwd(), __dirname] : [process.cwd()];
    path = require.resolve(name, { paths });
  } catch {
    throw new MissingPackage(`install the package ${name.split("/")[0]}`);
  }
  return require(path);
}

export class MissingPackage extends ActaError {}
