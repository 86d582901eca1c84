"use strict";

const { dirname, join } = require("node:path");
const { name, version, optionalDependencies } = require("./package.json");

/** The path of this platform's `orchestrator` binary. Throws, with advice, if it is not installed. */
function binaryPath() {
  const wanted = `${name}-${process.platform}-${process.arch}`;
  // Advice never names a package of the registry that we have not published, because anyone could own it.
  const isPublished = optionalDependencies[wanted] === version;
  const source = isPublished ? `${name}@${version} with --include=optional` : `the file ${wanted}-${version}.tgz`;
  const hint = `hint: install ${source}, or build orchestrator from source`;
  let manifest;
  try {
    manifest = require.resolve(`${wanted}/package.json`);
  } catch (cause) {
    const reason = "npm skips it with --omit=optional, and on Linux without glibc";
    throw new Error(`${wanted}, which holds the binary, is not installed; ${reason}\n${hint}`, { cause });
  }
  const found = require(manifest).version;
  if (found !== version) throw new Error(`${wanted} has version ${found}; expected ${version}\n${hint}`);
  return join(dirname(manifest), process.platform === "win32" ? "orchestrator.exe" : "orchestrator");
}

module.exports = { binaryPath };
