#!/usr/bin/env node
// Runs this platform's binary with our arguments, standard streams and signals, and ends as it does.
"use strict";

const { spawn } = require("node:child_process");
const { accessSync, constants } = require("node:fs");
const { binaryPath } = require("./index.cjs");

// A shell's code for a missing command. The binary never uses it.
const CANNOT_START = 127;

function fail(error) {
  console.error(`error: ${error.message}`);
  process.exitCode = CANNOT_START;
}

/** Windows cannot replace a process. Its console interrupts all its processes, so we only need to outlive the binary. */
function supervise(binary, args) {
  for (const signal of ["SIGINT", "SIGBREAK"]) process.on(signal, () => {});
  const child = spawn(binary, args, { stdio: "inherit" });
  child.on("error", fail).on("exit", (code) => (process.exitCode = code ?? 1));
}

try {
  const binary = binaryPath();
  const args = process.argv.slice(2);
  // A failed `execve` aborts instead of throwing.
  accessSync(binary, constants.X_OK);
  if (process.platform === "win32") supervise(binary, args);
  else process.execve(binary, [binary, ...args], process.env);
} catch (error) {
  fail(error);
}
