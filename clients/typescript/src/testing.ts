// `acta-client/testing`: a real server for an application's tests, with a clock that they can move.

import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { Client, defaultUrl } from "./clients/client.js";
import type { Queue } from "./clients/queue.js";
import type { Middleware } from "./hooks/middleware.js";
import type { JobDefinition } from "./items/definition.js";
import { ActaError, refuseUnknown } from "./model/errors.js";
import type { Job, JobRef } from "./model/job.js";
import { checkChoice, jobPath } from "./model/names.js";
import { type Duration, milliseconds } from "./model/time.js";
import { findBinary } from "./private-server/binary.js";
import { Launched } from "./private-server/launcher.js";
import { bounded, CALL_OPTIONS, type CallOptions } from "./runtime/bounds.js";
import { Clock } from "./testing/clock.js";
import { type Bench, Driver, type TestRun, type TestRunOptions, type Workers } from "./testing/driver.js";
import { assertEnqueued, type Expected } from "./testing/enqueued.js";
import { install } from "./testing/interception.js";
import { ledgerAt, OTHER_SERVERS, TestLedger } from "./testing/ledger.js";

export type { TestRun, TestRunOptions };

/** `timeout` and `signal` bound the start. */
export interface TestServerOptions extends CallOptions {
  /** By default `ACTA_ORCHESTRATOR`, that of the package `acta-orchestrator`, or `orchestrator` on the PATH. */
  binary?: string | undefined;
  /** More arguments for `orchestrator serve`, such as `["--no-scheduler"]`. */
  args?: readonly string[] | undefined;
  /**
   * The URL of the application's database, or `sqlite:FILE`. The kit needs it if your `connection` is a query function,
   * or belongs to another driver than pg, mysql2 and better-sqlite3. It connects with one of those three. On SQLite,
   * an enqueue does not need it if the connection returns the rows of a PRAGMA.
   */
  database?: string | undefined;
  /**
   * Whether clients may write to a database, or to a server that `startServer` has not started. That may be your real
   * one, so the default is `"refuse"`. Pass `"allow"` if the test sets up such a ledger itself, or runs a relay for an
   * outbox that the kit cannot read. That outbox then gets ordinary rows, which any relay delivers.
   */
  otherServers?: "refuse" | "allow" | undefined;
  /** A folder for the ledger, which is kept. By default it is a temporary one, which `stop` removes. */
  root?: string | undefined;
  /** By default a free one. */
  port?: number | undefined;
  /** That of the server's `client`. If your client has `encryption`, `assertEnqueued` needs it here too. */
  middleware?: readonly Middleware[] | undefined;
}

/**
 * A server from {@link startServer}, with a clock that the test can move.
 *
 * `runDue` and the skips run handlers one at a time in the test's own thread, even with `isolation`, so mocks and
 * breakpoints work. Do not call the workers' `run`. They reject with the error of a handler that fails, unless you pass
 * `recordFailures`. The runs that they return show a job's retry schedule.
 *
 * The client ignores the fake timers of vitest and `node:test`, and a skip does not move them. To have `Date` agree
 * with the server, set it to `now()`.
 */
export interface TestServer {
  readonly url: string;
  /** The ledger's folder, for `orchestrator --root`. */
  readonly root: string;
  /** A client of this server. */
  readonly client: Client;
  /** Returns the matching jobs of a definition, a queue or a job name, oldest first, or rejects with a list of all jobs. */
  assertEnqueued<Input>(
    job: JobDefinition<Input, unknown, unknown> | Queue | string,
    expected?: Expected<NoInfer<Input>>,
  ): Promise<Job[]>;
  /** Runs the workers' jobs one at a time in this process, until none is due. The workers need not be running. */
  runDue(workers: Workers, options?: TestRunOptions): Promise<TestRun[]>;
  /** Moves the server's clock forward, and runs each job when it is due on the way. */
  skip(duration: Duration, workers: Workers, options?: TestRunOptions): Promise<TestRun[]>;
  /** Skips until the job has succeeded, failed or been cancelled. If it never will, this rejects with the reason. */
  skipUntilFinished(job: string | JobRef, workers: Workers, options?: TestRunOptions): Promise<TestRun[]>;
  /** The server's time. */
  now(): Promise<Date>;
  /** Kills the server. That also happens when this process exits. */
  stop(): Promise<void>;
}

const OPEN = "--allow-anonymous";
const START_MS = 60_000;
// The application's environment must not point a test at a real ledger.
const OWN_LEDGER = {
  TS_QUEUE_PROVIDER: "sqlite",
  ACTA_URL: undefined,
  DATABASE_URL: undefined,
  ORCHESTRATOR_SERVER: undefined,
};

/**
 * Starts `orchestrator serve` on a SQLite ledger of its own, without tokens.
 *
 * Only a new SQLite ledger has a clock that can move. With a `root` that holds a ledger, or with PostgreSQL in `args`,
 * the skips and `now` are refused.
 *
 * A job that is enqueued with a `connection` arrives here once its transaction has committed, which the kit asks the
 * database on a connection of its own. Another ledger in that database gets nothing. An outbox gets rows that no relay
 * delivers, and `stop` deletes them. A step with a `connection` is saved in the same way. Here that also works on MySQL
 * and SQLite, if they have an outbox.
 *
 * Until `stop`, it takes the transactions of every client in this process and its children, and those clients refuse to
 * write to a ledger that the kit has not started. With `otherServers: "allow"`, only a new SQLite ledger takes their
 * transactions, and it guards only what `ACTA_URL` named at the start, or else the default server.
 */
export async function startServer(options: TestServerOptions = {}): Promise<TestServer> {
  refuseUnknown(options, ["binary", "args", "database", "otherServers", "root", "port", "middleware", ...CALL_OPTIONS]);
  const { args = [], port = 0, otherServers } = options;
  const binary = findBinary(options.binary);
  if (otherServers !== undefined) checkChoice("otherServers", otherServers, OTHER_SERVERS);
  const root = options.root === undefined ? mkdtempSync(join(tmpdir(), "acta-")) : resolve(options.root);
  mkdirSync(root, { recursive: true });

  let child: Launched | undefined;
  let ledger: TestLedger | undefined;
  const stopping = new AbortController();
  const remove = () => {
    if (options.root === undefined) rmSync(root, { recursive: true, force: true, maxRetries: 5 });
  };
  const onExit = () => {
    child?.kill();
    ledger?.removeFolder();
    remove();
  };
  const stop = async () => {
    process.off("exit", onExit);
    stopping.abort(new ActaError("the test server has been stopped"));
    await Promise.all([ledger?.close(), child?.stop()]);
    remove();
  };
  process.on("exit", onExit);

  const open = args.includes(OPEN) || hasSignIn(root) ? [] : [OPEN];
  const launch = (...more: string[]) => {
    stopping.signal.throwIfAborted();
    const all = ["--root", root, "--json", "serve", "--listen", `127.0.0.1:${port}`, ...open, ...more, ...args];
    // In the application's folder it would read `orchestrator.toml`.
    child = new Launched(binary, all, { cwd: root, env: OWN_LEDGER });
    return child.started;
  };
  try {
    return await bounded(options, START_MS, async () => {
      // Only a new SQLite ledger can have the clock, so any other is served without it.
      const first = await launch("--test-clock");
      const started = "url" in first ? first : await launch();
      if ("why" in started) throw new ActaError(`${binary.path} did not start: ${started.why}`);
      const refusal = "why" in first ? first.why : undefined;
      const { url } = started;
      stopping.signal.throwIfAborted();
      ledger = openLedger(url, refusal === undefined, options);
      const client = new Client({ url, token: "", middleware: options.middleware });
      const bench = { http: client.http, clock: new Clock(client.http, refusal), stopped: stopping.signal };
      return { root, stop, url, client, ...methodsOf(bench, ledger) };
    });
  } catch (error) {
    await stop();
    throw error;
  }
}

/** A server with sign-in refuses to be open. */
function hasSignIn(root: string): boolean {
  const settings = join(root, "orchestrator.toml");
  return existsSync(settings) && /^[\s["']*sign_in\b/m.test(readFileSync(settings, "utf8"));
}

function openLedger(url: string, isThrowAway: boolean, options: TestServerOptions): TestLedger {
  const { args = [], database, otherServers } = options;
  install();
  const words = args.flatMap((argument) => (argument.startsWith("--") ? argument.split(/=(.*)/, 2) : [argument]));
  const realUrl = isThrowAway && !ledgerAt(defaultUrl()) ? defaultUrl() : undefined;
  return TestLedger.open(
    { url, isExclusive: isThrowAway || otherServers !== "allow", realUrl, otherServers },
    {
      ledgerDatabase: isThrowAway ? undefined : words.find((_, index) => words[index - 1] === "--database-url"),
      applicationDatabase: database,
      hasRelay: words.includes("--outbox"),
    },
  );
}

function methodsOf(bench: Bench, ledger: TestLedger): Omit<TestServer, "root" | "stop" | "url" | "client"> {
  return {
    assertEnqueued: (job, expected = {}) => assertEnqueued(bench.http, ledger, job, expected),
    runDue: (workers, options = {}) => Driver.use(bench, workers, options, (driver) => driver.runDue()),
    skip: (duration, workers, options = {}) =>
      Driver.use(bench, workers, options, (driver) => driver.skip(milliseconds("the duration", duration))),
    skipUntilFinished: (job, workers, options = {}) =>
      Driver.use(bench, workers, options, (driver) => driver.skipUntilFinished(jobPath(job))),
    now: async () => new Date((await bench.clock.move()).nowMs),
  };
}
