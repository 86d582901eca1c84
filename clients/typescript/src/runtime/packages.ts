// Loads the optional packages that an application has installed.

import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { ActaError } from "../model/errors.js";

/** The folders of this package and of the running program. A bundle may have no `__dirname`, or a made-up one. */
export function ownFolders(): string[] {
  const program = process.argv[1];
  return [...(typeof __dirname === "string" ? [__dirname] : []), ...(program ? [dirname(program)] : [])];
}

/** The package is resolved at run time, so that a bundler does not look for it. */
export function load(name: string, paths = [process.cwd(), ...ownFolders()]): unknown {
  const require = createRequire(join(process.cwd(), "package.json"));
  let path: string;
  try {
    path = require.resolve(name, { paths });
  } catch {
    throw new MissingPackage(`install the package ${name.split("/")[0]}`);
  }
  return require(path);
}

export class MissingPackage extends ActaError {}
