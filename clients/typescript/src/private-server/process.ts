// Starts the binary's process, in such a way that somebody collects it when it has ended.

import { type ChildProcess, spawn, type SpawnOptions } from "node:child_process";
import { existsSync } from "node:fs";
import type { Socket } from "node:net";
import { createInterface } from "node:readline";
import { isMainThread } from "node:worker_threads";
import { orElse } from "../model/thrown.js";

export interface Started {
  /** It has the binary's output, and emits `error` and `close`. */
  child: ChildProcess;
  stdin: Socket;
  kill(): void;
}

export type OnExit = (code: number | null, signal: string | null) => void;

const SHELL = "/bin/sh";
// A shell gives this plus the signal's number as the status of a program that was killed.
const KILLED = 128;
// The outer shell exits at once. Node.js then closes its standard input, so the binary's is descriptor 3. On descriptor
// 4, the inner shell tells the binary's process id, and later its status.
const ORPHAN = `trap '' HUP INT TERM; ("$0" "$@" <&3 3<&- 4>&- & echo $! >&4; wait $! 2>/dev/null; echo $? >&4) &`;

export function startProcess(path: string, args: readonly string[], options: SpawnOptions, onExit: OnExit): Started {
  const hasShell = () => process.platform !== "win32" && orElse(() => existsSync(SHELL), false);
  if (!isMainThread && hasShell()) return startOrphan(path, args, options, onExit);
  const child = spawn(path, args, options).on("exit", onExit);
  return { child, stdin: child.stdin as Socket, kill: () => child.kill("SIGKILL") };
}

/** Only the thread that has started a child collects it. After a worker thread's end, its child would stay a zombie. */
function startOrphan(path: string, args: readonly string[], options: SpawnOptions, onExit: OnExit): Started {
  const stdio: SpawnOptions["stdio"] = ["ignore", "pipe", "pipe", "pipe", "pipe"];
  const child = spawn(SHELL, ["-c", ORPHAN, path, ...args], { ...options, stdio });
  // If it has failed for want of descriptors, it has no streams.
  const [, , , stdin, reports] = (child.stdio ?? []) as unknown as Socket[];
  const told: number[] = [];
  if (reports) {
    createInterface(reports)
      .on("line", (line) => told.push(Number(line)))
      .on("close", () => {
        const [, status = null] = told;
        if (status !== null && status > KILLED) onExit(null, `signal ${status - KILLED}`);
        else onExit(status, null);
      });
  }
  const kill = () => {
    const [pid] = told;
    if (pid && !reports?.readableEnded) orElse(() => process.kill(pid, "SIGKILL"), false);
    else stdin?.destroy();
  };
  return { child, stdin: stdin as Socket, kill };
}
