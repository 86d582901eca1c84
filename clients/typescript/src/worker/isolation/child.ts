// A child process, as its parent sees it.

import { type ChildProcess, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { ActaError } from "../../model/errors.js";
import { messageOf, revive } from "../../model/thrown.js";
import { startTimer } from "../../model/time.js";
import type { PrivateTransport } from "../../private-server/transport.js";
import { within } from "../../runtime/bounds.js";
import { performance, setImmediate } from "../../runtime/timers.js";
import type { Attempt } from "../attempt.js";
import { noteProgress } from "../blocks.js";
import type { Call } from "../call.js";
import { failed, stopped, withFacts } from "../outcome.js";
import { CHILD_PROCESS } from "../programs.js";
import { isTermination } from "../signals.js";
import { describeExit, IS_DETACHED, killFamily } from "./group.js";
import { type Ended, type Load, LOADING_VARIABLE, type Order, type Report } from "./messages.js";
import type { CheckedIsolation } from "./options.js";

// How long a child has between the request to stop and its kill. A shutdown waits a little longer.
const NOTICE_MS = 3000;
// How long before the job's deadline a child is killed, so that it has gone before another job gets the lane and the
// limits.
const DEADLINE_MARGIN_MS = 500;
// How long the channel of a dead child may stay open. A descendant that has left its group can hold it.
const DRAIN_MS = 200;
// How long a stopping worker waits for a child. One that is stuck in the kernel outlasts even its kill.
const EXIT_MS = NOTICE_MS + 500;
const START_TIMEOUT_MS = 5 * 60_000;

export class Child {
  /** Whether it must get no further job. */
  isSpent = false;
  /** Resolves with the cause of its exit, once its descendants have been killed and its reports have been read. */
  readonly exited: Promise<string>;
  readonly #process: ChildProcess;
  /** Each child has a variable of its own, so that the children of a nested worker keep this one too. */
  readonly #marker = `ACTA_CHILD_${randomBytes(8).toString("hex")}`;
  #jobs = 0;
  #call: Call | undefined;
  #calledAtMs = 0;
  /** How long the child was frozen during the call. */
  #frozenMs = 0;
  #cause: string | undefined;
  #onReport: ((report: Report | undefined) => void) | undefined;

  constructor(
    private readonly isolation: CheckedIsolation,
    /** The way to the worker's private server, which the child uses too. */
    private readonly lent: PrivateTransport | undefined,
  ) {
    const options = [...process.execArgv.filter(isForChildren), "--eval", CHILD_PROCESS];
    // Node's own path stands in for the script's: it exists, and no module will conclude that it is the main script.
    this.#process = spawn(process.execPath, [...options, process.execPath, ...process.argv.slice(2)], {
      detached: IS_DETACHED,
      env: { ...process.env, [LOADING_VARIABLE]: this.#marker, [this.#marker]: "1" },
      // A payload may hold a bigint.
      serialization: "advanced",
      stdio: ["ignore", "inherit", "inherit", "ipc"],
    });
    this.#process.on("message", (report: { acta?: Report } | null) => {
      if (report?.acta?.kind === "acknowledged") this.#call?.attempts.forEach((attempt) => attempt.begin());
      else if (report?.acta?.kind === "outage") this.#call?.noteOutage(report.acta.waitedMs);
      else if (report?.acta?.kind === "step") this.#noteStep(report.acta);
      else if (report?.acta?.kind === "frozen") this.#noteFreeze(report.acta.frozenMs);
      else if (report?.acta?.kind === "needsServer") void this.#startServer();
      else if (report?.acta) this.#onReport?.(report.acta);
    });
    this.exited = new Promise((resolve) => {
      const end = (cause: string) => {
        this.isSpent = true;
        // Windows finds descendants only through a process that is alive.
        if (IS_DETACHED) this.kill();
        const first = (this.#cause ??= cause);
        void this.#drained().then(() => {
          resolve(first);
          this.#onReport?.(undefined);
        });
      };
      this.#process.on("exit", (code, signal) => end(describeExit(code, signal)));
      // Any other error is that of a message to a process that is exiting.
      this.#process.on("error", (error) => this.#process.pid === undefined && end(messageOf(error)));
    });
  }

  async load(order: Load): Promise<void> {
    let why: string | undefined;
    const cancel = startTimer(START_TIMEOUT_MS, () => {
      why = "it took too long";
      this.kill();
    });
    const { lent } = this;
    const answer = this.#ask({ ...order, loan: lent && { url: lent.url(), key: lent.server().key() } });
    void this.exited.then(lent?.followAddress((address) => this.#send({ kind: "serverMoved", address })));
    const report = await answer.finally(cancel);
    if (report?.kind === "ready") return;
    this.kill();
    why ??= report?.kind === "refused" ? report.why : await this.exited;
    throw new ActaError(`a child process could not load ${order.module}: ${why}`);
  }

  async #startServer(): Promise<void> {
    this.#send({ kind: "serverStarted", failure: await this.lent?.server().start() });
  }

  /** Gives each job of the call its outcome. If the call was asked to stop, nothing of the child is left afterwards. */
  async run(call: Call): Promise<void> {
    const report = await this.#supervise(call);
    if (report?.kind === "ended") return this.#conclude(call, report);
    const { stopReason } = call;
    const cause = await this.#killAndWait();
    if (stopReason) return call.end(stopped(stopReason));
    if (call.first.stage === "claimed") call.queueWorker.link.logger.warn(`an idle child process has died (${cause})`);
    const message = `the handler's process has died (${cause})`;
    const step = call.isShared ? undefined : call.first.step;
    const death = withFacts(failed({ kind: "system", message, code: cause.replaceAll(" ", "-") }), { step });
    const { exitCode: code, signalCode: signal } = this.#process;
    call.end(await call.withSignal(isTermination({ code, signal }) ? withFacts(death, { origin: "signal" }) : death));
  }

  async #supervise(call: Call): Promise<Report | undefined> {
    const { first, attempts, queueWorker } = call;
    const timers = call.isShared ? [call.watchTimeout(), startTimer(call.giveUpInMs, () => this.kill())] : [];
    let items = attempts.map(({ raw }) => raw);
    if (!call.isShared && first.timeoutAtMs !== undefined) {
      const tenthMs = (first.timeoutAtMs - Date.parse(first.raw.claimedAt)) / 10;
      const killAtMs = first.timeoutAtMs - Math.min(DEADLINE_MARGIN_MS, tenthMs);
      const stopAtMs = killAtMs - Math.min(NOTICE_MS, tenthMs);
      items = [{ ...first.raw, timeoutAt: new Date(stopAtMs).toISOString() }];
      timers.push(startTimer(stopAtMs - first.nowMs(), () => first.timeOut()));
      timers.push(startTimer(killAtMs - first.nowMs(), () => this.kill()));
    }
    call.onJobStop = ({ id }, { name, message }) => this.#send({ kind: "stop", id, name, message });
    call.onStop = ({ name, message }) => {
      call.onStop = undefined;
      this.#send({ kind: "stop", name, message });
      timers.push(startTimer(NOTICE_MS, () => this.kill()));
    };
    [this.#call, this.#calledAtMs, this.#frozenMs] = [call, performance.now(), 0];
    const { queue, http } = queueWorker.link;
    const report = await this.#ask({ kind: "start", queue, items, nowMs: first.nowMs(), ledger: http.ledger });
    this.#call = call.onStop = call.onJobStop = undefined;
    for (const cancel of timers) cancel?.();
    return report;
  }

  async #conclude(call: Call, { jobs, hasTimedOut, memory, isDamaged }: Ended): Promise<void> {
    const { maxJobs, maxMemory } = this.isolation;
    this.#jobs += jobs.length;
    this.isSpent ||= this.#jobs >= maxJobs || memory > maxMemory || isDamaged;
    // The handler may have left processes behind.
    if (call.stopReason || hasTimedOut) await this.#killAndWait();
    const ends = jobs.map(async ({ outcome, thrown }, index) => {
      const attempt = call.attempts[index] as Attempt;
      attempt.conclude(await call.withSignal(outcome), thrown && revive(thrown));
    });
    await Promise.all(ends);
  }

  #noteStep({ id, step }: Extract<Report, { kind: "step" }>): void {
    const attempt = this.#call?.attempts.find((each) => each.id === id);
    if (attempt) this.#call?.noteStep(attempt, step);
  }

  /** This process may have been frozen with the child. That time must count only once. */
  #noteFreeze(frozenMs: number): void {
    if (!this.#call) return;
    noteProgress();
    this.#frozenMs += Math.min(frozenMs, performance.now() - this.#calledAtMs);
    const uncountedMs = this.#frozenMs - this.#call.first.lostTimeMs;
    if (uncountedMs > 0) this.#call.noteLostTime("frozen", uncountedMs);
  }

  /** Lets an idle child send its spans and run its exit listeners. */
  async dismiss(): Promise<void> {
    this.isSpent = true;
    this.#send({ kind: "exit" });
    await this.exited.finally(startTimer(NOTICE_MS, () => this.kill()));
  }

  /** Waits for its exit, for a limited time. Afterwards it does not keep this process alive. */
  async waitOrDisown(): Promise<void> {
    await within(EXIT_MS, this.exited);
    this.#process.unref();
    this.#process.channel?.unref();
  }

  kill(): void {
    this.isSpent = true;
    // After its exit, another process may get its id.
    if (this.#process.pid !== undefined && this.#cause === undefined) killFamily(this.#process.pid, this.#marker);
  }

  #killAndWait(): Promise<string> {
    this.kill();
    return this.exited;
  }

  /** The exit can be seen before the child's last reports. */
  async #drained(): Promise<void> {
    const closed = new Promise<true>((resolve) => this.#process.once("close", () => resolve(true)));
    // The immediate lets the event loop read once more, in case it was blocked.
    if (!(await within(DRAIN_MS, closed))) await new Promise((resume) => setImmediate(resume));
  }

  /** Resolves with nothing if the child exits first. */
  #ask(order: Order): Promise<Report | undefined> {
    return new Promise((resolve) => {
      this.#onReport = resolve;
      this.#send(order);
    });
  }

  #send(order: Order): void {
    if (this.#process.connected) this.#process.send(order);
  }
}

/** A child keeps the parent's loaders and memory limits, but not its script or its debugging port. */
function isForChildren(argument: string, index: number, all: string[]): boolean {
  const takesValue = /^(-e|-p|-pe|--eval|--print|--input-type|--inspect-port)$/;
  const isOwn = takesValue.test(argument) || /^--(eval|print|input-type|inspect|watch)\b/.test(argument);
  return !isOwn && !takesValue.test(all[index - 1] ?? "");
}
