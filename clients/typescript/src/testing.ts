// `acta-client/testing`: a real server for an application's tests.

import { spawn } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { bounded, CALL_OPTIONS, type CallOptions } from "./bounds.js";
import { Client } from "./client.js";
import { ActaError, refuseUnknown } from "./errors.js";

/** `timeout` and `signal` bound the start. */
export interface TestServerOptions extends CallOptions {
  /** By default `ACTA_ORCHESTRATOR`, that of the package `acta-orchestrator`, or `orchestrator` on the PATH. */
  binary?: string | undefined;
  /** More arguments for `orchestrator serve`, such as `["--outbox", url]`. */
  args?: readonly string[] | undefined;
  /** A folder for the ledger, which is kept. By default it is a temporary one, which `stop` removes. */
  root?: string | undefined;
  /** By default a free one. */
  port?: number | undefined;
}

export interface TestServer {
  readonly url: string;
  /** The ledger's folder, for `orchestrator --root`. */
  readonly root: string;
  /** A client of this server. */
  readonly client: Client;
  /** Kills the server. That also happens when this process exits. */
  stop(): Promise<void>;
}

const START_MS = 60_000;
const KEPT_LOG_CHARACTERS = 4000;

/** The binary itself, not its launcher, which could not pass on the signal that `stop` sends. */
function packagedBinary(): string | undefined {
  // Resolved at run time, so that a bundler does not look for a package that is optional.
  const load = createRequire(join(process.cwd(), "package.json"));
  let launcher: string;
  try {
    launcher = load.resolve("acta-orchestrator", { paths: [process.cwd(), __dirname] });
  } catch {
    return undefined;
  }
  try {
    return (load(launcher) as { binaryPath(): string }).binaryPath();
  } catch (error) {
    throw new ActaError((error as Error).message);
  }
}

/** Starts `orchestrator serve` on a SQLite ledger of its own, without tokens. */
export async function startServer(options: TestServerOptions = {}): Promise<TestServer> {
  refuseUnknown(options, ["binary", "args", "root", "port", ...CALL_OPTIONS]);
  const { binary = process.env.ACTA_ORCHESTRATOR || packagedBinary() || "orchestrator", args = [], port = 0 } = options;
  const root = options.root === undefined ? mkdtempSync(join(tmpdir(), "acta-")) : resolve(options.root);
  mkdirSync(root, { recursive: true });
  // Neither the application's `orchestrator.toml` nor its environment may point a test at a real ledger.
  const child = spawn(
    basename(binary) === binary ? binary : resolve(binary),
    ["--root", root, "--json", "serve", "--listen", `127.0.0.1:${port}`, ...args],
    {
      cwd: root,
      env: { ...process.env, TS_QUEUE_PROVIDER: "sqlite", DATABASE_URL: undefined, ORCHESTRATOR_SERVER: undefined },
      stdio: ["ignore", "pipe", "pipe"],
    },
  );
  let log = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (log = (log + text).slice(-KEPT_LOG_CHARACTERS)));
  const ended = new Promise<string>((done) => {
    child.on("error", (error) => done(`${error.message}; put orchestrator on the PATH, or set ACTA_ORCHESTRATOR`));
    child.on("close", () => done(log.trim()));
  });

  const kill = () => child.kill("SIGKILL");
  const remove = () => {
    if (options.root === undefined) rmSync(root, { recursive: true, force: true, maxRetries: 5 });
  };
  const onExit = () => {
    kill();
    remove();
  };
  const handles = [child, child.stdout, child.stderr] as unknown as { ref(): void; unref(): void }[];
  const stop = async () => {
    process.off("exit", onExit);
    for (const handle of handles) handle.ref();
    kill();
    await ended;
    remove();
  };
  process.on("exit", onExit);

  try {
    const line = await bounded(options, START_MS, () => {
      return new Promise<string>((done, fail) => {
        createInterface(child.stdout).once("line", done);
        void ended.then((why) => fail(new ActaError(`${binary} did not start: ${why}`)));
      });
    });
    const { url } = JSON.parse(line) as { url: string };
    // A test that forgets `stop` must still end.
    for (const handle of handles) handle.unref();
    return { url, root, client: new Client({ url, token: "" }), stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
