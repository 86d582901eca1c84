#!/usr/bin/env node
// Runs this platform's binary with our arguments, standard streams and signals, and ends as it does.
"use strict";

const { spawn } = require("node:child_process");
const { accessSync, constants: access } = require("node:fs");
const { constants } = require("node:os");
const { binaryPath } = require("./index.cjs");

// A shell's code for a missing command. The binary never uses it.
const CANNOT_START = 127;
const isWindows = process.platform === "win32";

function fail(error) {
  console.error(`error: ${error.message}`);
  process.exitCode = CANNOT_START;
}

function supervise(binary, args) {
  // The binary takes a second signal as an order to kill its jobs. In our process group it would get Ctrl-C twice,
  // from the terminal and from us, so it has a group of its own. The handlers run only after `spawn` has returned.
  const handlers = isWindows ? consoleHandlers() : forwardingHandlers((signal) => child.kill(signal));
  for (const [signal, handler] of handlers) process.on(signal, handler);
  const child = spawn(binary, args, { stdio: "inherit", detached: !isWindows });
  child.on("error", fail);
  child.on("exit", (code, signal) => {
    for (const [name, handler] of handlers) process.off(name, handler);
    // The code stands in for the signals that do not end Node.js, such as SIGPIPE.
    process.exitCode = code ?? 128 + constants.signals[signal];
    if (signal && signal !== "SIGUSR1") process.kill(process.pid, signal);
  });
}

/** A Windows console interrupts all its processes, so we only need to outlive the binary. */
function consoleHandlers() {
  return ["SIGINT", "SIGBREAK"].map((signal) => [signal, () => {}]);
}

function forwardingHandlers(send) {
  const forwarded = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGCONT"];
  // A process outside the terminal's session ignores SIGTSTP.
  const suspend = () => {
    send("SIGSTOP");
    process.kill(process.pid, "SIGSTOP");
  };
  return [...forwarded.map((signal) => [signal, () => send(signal)]), ["SIGTSTP", suspend]];
}

try {
  const binary = binaryPath();
  const args = process.argv.slice(2);
  // A failed `execve` aborts instead of throwing.
  accessSync(binary, access.X_OK);
  // From version 22.15, Node.js can replace itself with the binary, which leaves nothing to forward.
  if (process.execve && !isWindows) process.execve(binary, [binary, ...args], process.env);
  else supervise(binary, args);
} catch (error) {
  fail(error);
}
