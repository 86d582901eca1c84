// Starts and kills `orchestrator serve`.

import { spawn } from "node:child_process";
import { basename, resolve } from "node:path";
import { createInterface } from "node:readline";
import { ActaError } from "../errors.js";
import { load, MissingPackage } from "./packages.js";

const KEPT_LOG_CHARACTERS = 4000;

export function defaultBinary(): string {
  return process.env.ACTA_ORCHESTRATOR || packagedBinary() || "orchestrator";
}

/** The binary itself, not its launcher, which could not pass on the signal that `stop` sends. */
function packagedBinary(): string | undefined {
  try {
    return (load("acta-orchestrator") as { binaryPath(): string }).binaryPath();
  } catch (error) {
    if (error instanceof MissingPackage) return undefined;
    throw new ActaError((error as Error).message);
  }
}

export interface ServerProcess {
  /** Resolves with the server's URL, or with why it has ended instead. */
  started: Promise<{ url: string } | { why: string }>;
  kill(): void;
  /** Kills it, and waits for its end. */
  stop(): Promise<void>;
}

export function serve(binary: string, root: string, args: readonly string[]): ServerProcess {
  // Neither the application's `orchestrator.toml` nor its environment may point a test at a real ledger.
  const child = spawn(
    basename(binary) === binary ? binary : resolve(binary),
    ["--root", root, "--json", "serve", ...args],
    {
      cwd: root,
      env: { ...process.env, TS_QUEUE_PROVIDER: "sqlite", DATABASE_URL: undefined, ORCHESTRATOR_SERVER: undefined },
      stdio: ["ignore", "pipe", "pipe"],
    },
  );
  let log = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (log = (log + text).slice(-KEPT_LOG_CHARACTERS)));
  const ended = new Promise<{ why: string }>((done) => {
    child.on("error", (error) =>
      done({ why: `${error.message}; put orchestrator on the PATH, or set ACTA_ORCHESTRATOR` }),
    );
    child.on("close", () => done({ why: log.trim() }));
  });
  const handles = [child, child.stdout, child.stderr] as unknown as { ref(): void; unref(): void }[];
  const listening = new Promise<string>((done) => createInterface(child.stdout).once("line", done)).then((line) => {
    // A test that forgets `stop` must still end.
    if (!child.killed) for (const handle of handles) handle.unref();
    return JSON.parse(line) as { url: string };
  });

  const kill = () => void child.kill("SIGKILL");
  const stop = async () => {
    for (const handle of handles) handle.ref();
    kill();
    await ended;
  };
  return { started: Promise.race([listening, ended]), kill, stop };
}
