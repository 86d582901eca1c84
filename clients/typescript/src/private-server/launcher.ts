// Runs `orchestrator` as a child that ends with this process, for a private server and for the test kit.

import type { Socket } from "node:net";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { messageOf, orElse } from "../model/thrown.js";
import type { Binary } from "./binary.js";
import { type Started, startProcess } from "./process.js";

export interface LaunchOptions {
  cwd?: string;
  /** Changes to this process's variables. */
  env?: NodeJS.ProcessEnv;
  /** A line for its standard input, which other processes cannot read, unlike its arguments. */
  input?: string;
  /** Gets the warnings and errors of a private server, and any other output once it is ready. */
  onWarning?: (message: string) => void;
  /** Hears at once that it has ended after it was ready. */
  onDeath?: (cause: string) => void;
}

export interface Ready {
  url: string;
  token?: string;
}

/** It has ended, or could not be started. */
export interface Ended {
  /** What it printed, or else how it ended. */
  why: string;
  /** `missing`: there is no binary that can run. `usage`: it does not know an argument. */
  kind: "missing" | "usage" | "other";
}

/** Why there is no child. It is plain data, because the client may belong to another copy of the package. */
export interface StartFailure {
  message: string;
  isLasting: boolean;
}

const KEPT_CHARACTERS = 4000;
const USAGE_CODE = 2;
// A shell exits with these codes if it cannot run the binary, and so does the command of the npm package.
const MISSING_CODES: unknown[] = [126, 127];
const MISSING_ERRORS: unknown[] = ["ENOENT", "ENOTDIR", "EACCES", "ENOEXEC", "EINVAL", "ERR_ACCESS_DENIED"];

/** Nothing of it keeps this process alive, so a caller that waits for `started` needs a timer of its own. */
export class Launched {
  readonly started: Promise<Ready | Ended>;
  readonly #options: LaunchOptions;
  readonly #ended: Promise<Ended>;
  readonly #ready = Promise.withResolvers<Ready>();
  #process: Started | undefined;
  #isReady = false;
  /** How it has ended. */
  #exit: { code: number | null; cause: string } | undefined;
  #whyKilled: string | undefined;
  #output = "";

  constructor(binary: Binary, args: readonly string[], options: LaunchOptions) {
    this.#options = options;
    const ended = this.#run(binary.path, args).catch((error: NodeJS.ErrnoException): Ended => ({
      kind: MISSING_ERRORS.includes(error.code) ? "missing" : "other",
      why: messageOf(error),
    }));
    this.#ended = ended.then(({ kind, why }) => ({ kind, why: kind === "missing" ? `${why}; ${binary.advice}` : why }));
    this.started = Promise.race([this.#ready.promise, this.#ended]);
  }

  /** Closes its standard input. It then reports the deaths of the workers that it has served, and exits. */
  release(): void {
    this.#process?.stdin.destroy();
  }

  /** Writes a line to its standard input at once. */
  tell(line: string): void {
    this.#process?.stdin.write(`${line}\n`);
  }

  /** `why` replaces the signal as the cause of its end. */
  kill(why?: string): void {
    this.#whyKilled ??= why;
    this.#process?.kill();
  }

  /** Kills it, and waits for its end. */
  async stop(): Promise<void> {
    for (const handle of this.#handles()) handle.ref();
    this.kill();
    await this.#ended;
  }

  /** Rejects if there is no process. */
  #run(path: string, args: readonly string[]): Promise<Ended> {
    const { cwd, env, input, onDeath } = this.#options;
    const options = {
      cwd,
      env: { ...process.env, ...env, ACTA_PARENT_PID: String(process.pid) },
      // Ctrl+C must not reach it, because a stopping worker still has jobs to settle.
      detached: true,
      windowsHide: true,
    };
    return new Promise((resolve, reject) => {
      const started = startProcess(path, args, options, (code, signal) => {
        this.#exit = { code, cause: this.#whyKilled ?? (signal ? `killed by ${signal}` : `exit code ${code}`) };
        if (this.#isReady) onDeath?.(this.#exit.cause);
      });
      const { child, stdin } = started;
      child.on("error", reject);
      if (child.pid === undefined) return;
      this.#process = started;
      for (const handle of this.#handles()) handle.unref();
      // A write fails only if the child has ended, which its exit reports.
      stdin.on("error", () => undefined);
      if (input !== undefined) this.tell(input);
      createInterface(child.stdout as Readable).on("line", (line) => this.#read(line));
      createInterface(child.stderr as Readable).on("line", (line) => this.#keep(line));
      child.on("close", () => {
        const { code, cause = "it has ended" } = this.#exit ?? {};
        const kind = code === USAGE_CODE ? "usage" : MISSING_CODES.includes(code) ? "missing" : "other";
        resolve({ kind, why: this.#output.trim() || cause });
      });
    });
  }

  #read(line: string): void {
    const { url, token, level, message } = stringsIn(line);
    if (url !== undefined) {
      this.#becomeReady({ url, token });
    } else if (level === undefined || message === undefined) {
      this.#keep(line);
    } else if (level === "warn" || level === "error") {
      this.#options.onWarning?.(message);
    }
  }

  #becomeReady(ready: Ready): void {
    // The address can be read after the child's exit, when another process may have its port.
    if (this.#isReady || this.#exit) return;
    this.#isReady = true;
    this.#ready.resolve(ready);
    for (const line of this.#output.split("\n")) this.#keep(line);
  }

  /** For a line that is neither its address nor a log event, such as a panic or a usage error. */
  #keep(line: string): void {
    if (!this.#isReady) this.#output = `${this.#output}${line}\n`.slice(-KEPT_CHARACTERS);
    else if (line.trim()) this.#options.onWarning?.(line);
  }

  #handles(): Pick<Socket, "ref" | "unref">[] {
    const child = this.#process?.child;
    return child ? ([child, ...child.stdio.filter(Boolean)] as unknown as Socket[]) : [];
  }
}

/** The members of a JSON object that are strings. Any other line has none. */
function stringsIn(line: string): Partial<Record<string, string>> {
  const members = orElse(() => Object.entries(JSON.parse(line) as Record<string, unknown>), []);
  return Object.fromEntries(members.filter((member): member is [string, string] => typeof member[1] === "string"));
}
