// Watches the pending waits of a handler that is still running, and ends each in the process when it is due.

import { untraced } from "../../hooks/opentelemetry.js";
import { AttemptTimeoutError } from "../../model/errors.js";
import type { Wire } from "../../model/wire.js";
import { setTimeout } from "../../runtime/timers.js";
import { type Outcome, plain } from "../outcome.js";
import type { Wait } from "../run.js";
import type { Journal } from "./journal.js";
import type { WaitKind } from "./spans.js";

const TICK_MS = 100;
const MAX_POLL_MS = 10_000;

export interface PendingCall {
  kind: WaitKind;
  pending: Wire<"PendingWait">;
  poll: () => Promise<Wire<"WaitAnswer">>;
}

interface Watched extends PendingCall {
  index: number;
  beganAtMs: number;
  askedAtMs: number;
  resolve: (answer: Wire<"WaitAnswer">) => void;
  reject: (error: unknown) => void;
}

export class DueWaits {
  readonly #waits = new Set<Watched>();
  #isWatching = false;
  #hasNewWait = false;
  /** Set once these waits have thrown. */
  #suspension: Wait | undefined;

  constructor(private readonly journal: Journal) {}

  /** Returns the answer if the wait ends while other branches are busy, and otherwise suspends the handler. */
  async pass(index: number, call: PendingCall): Promise<Wire<"WaitAnswer">> {
    const { run } = this.journal;
    const nowMs = this.journal.nowMs();
    const ended = new Promise<Wire<"WaitAnswer">>((resolve, reject) => {
      this.#waits.add({ ...call, index, beganAtMs: nowMs, askedAtMs: nowMs, resolve, reject });
    });
    this.#hasNewWait = true;
    if (!this.#isWatching) void this.#watch();
    // Other branches go on first. One may bring about what this waits for, or fail the job instead.
    const answer = await this.#letOthersGo(ended);
    if (answer) return answer;
    if (run.wait) throw run.wait.error;
    this.#suspension = run.setWait(this.#outcome());
    throw this.#suspension.error;
  }

  /** Returns once this job's branches and the steps of its batch have gone as far as they can, or the wait has ended. */
  async #letOthersGo(ended: Promise<Wire<"WaitAnswer">>): Promise<Wire<"WaitAnswer"> | undefined> {
    const { run } = this.journal;
    for (;;) {
      const answer = await run.branches.exhaust(ended);
      if (answer || run.wait) return answer;
      const busy = run.call.sharedBranches?.find(({ hasBusyStep }) => hasBusyStep);
      if (!busy) return undefined;
      const first = await Promise.race([ended, busy.stepChanged()]);
      if (first) return first;
    }
  }

  #outcome(...others: Wire<"PendingWait">[]): Outcome {
    const inOrder = [...this.#waits].sort((one, other) => one.index - other.index);
    return plain({ outcome: "wait", waits: [...inOrder.map(({ pending }) => pending), ...others] });
  }

  get #isNeeded(): boolean {
    const { attempt, call, queueWorker, wait } = this.journal.run;
    if (this.#waits.size === 0 || attempt.outcome || queueWorker.link.closed) return false;
    return !wait || !call.stopReason;
  }

  async #watch(): Promise<void> {
    this.#isWatching = true;
    for (;;) {
      await new Promise((resume) => setTimeout(resume, TICK_MS));
      if (!this.#isNeeded) break;
      const suspension = this.journal.run.wait;
      // Most runs end just after their last question, and need no poll.
      if (this.#hasNewWait || this.journal.isAsking) this.#hasNewWait = false;
      else if (suspension) await untraced(() => this.#watchSuspended(suspension));
      else await untraced(() => this.journal.run.branches.during(this.#endDueWaits()));
    }
    this.#isWatching = false;
  }

  async #endDueWaits(): Promise<void> {
    const { attempt, call } = this.journal.run;
    const chosen = this.#choose();
    for (const { beganAtMs } of this.#waits) call.onHeldWait?.(attempt, this.journal.nowMs() - beganAtMs);
    if (chosen.length === 0) return;
    const signals = [...this.#waits].filter(({ kind }) => kind === "signal");
    const others = chosen.filter(({ kind }) => kind !== "signal");
    // A signal that has arrived must win a race, so the others then wait for a tick.
    if (!(await this.#endEach(others.length > 0 ? signals : chosen))) await this.#endEach(others);
  }

  /** Returns whether any of these waits has ended. */
  async #endEach(waits: Watched[]): Promise<boolean> {
    let hasEnded = false;
    for (const wait of waits) {
      try {
        await this.journal.ready();
        const answer = await this.#poll(wait);
        if (!answer) continue;
        wait.resolve(answer);
      } catch (error) {
        wait.reject(error);
      }
      this.#waits.delete(wait);
      hasEnded = true;
    }
    return hasEnded;
  }

  /**
   * A handler that follows its wait through an event or by polling never gets the error, and so never ends. Nothing
   * tells it from one that is cleaning up, so both get the grace period.
   */
  async #watchSuspended(suspension: Wait): Promise<void> {
    const { attempt, call, queueWorker } = this.journal.run;
    if (!call.isPastGrace || !(await this.#mayBeDue(suspension)) || !this.#isNeeded) return;
    const message = `${attempt.id} is waiting, although its handler has not ended in the grace period after the wait threw`;
    queueWorker.link.logger.warn(message);
    this.#waits.clear();
    // The batch's other jobs may be in progress, so they cannot just be released.
    const timeout = call.jobsNotWaiting > 0 ? new AttemptTimeoutError(message) : undefined;
    if (timeout) call.stop(timeout);
    call.leave?.(timeout ?? suspension.error);
  }

  async #mayBeDue(suspension: Wait): Promise<boolean> {
    if (this.journal.run.call.testGraceMs !== undefined) return true;
    // Something else has suspended the job, such as a hold, so these waits do not decide when it runs again.
    if (suspension !== this.#suspension) return true;
    const chosen = this.#choose();
    if (chosen.some((wait) => this.#hasExpired(wait))) return true;
    for (const wait of chosen) {
      // The ledger does not wake a job for a signal that it has handed over, so the next run must follow at once.
      suspension.outcome = this.#outcome({ until: new Date(this.journal.nowMs()).toISOString() });
      // A poll that has failed may have taken the signal too.
      if (await this.#poll(wait).catch(() => true)) return true;
      suspension.outcome = this.#outcome();
      if (!this.#isNeeded) break;
    }
    return false;
  }

  /** The waits to poll now. Each poll is a write, so they are a tenth of the time waited apart. */
  #choose(): Watched[] {
    return [...this.#waits].filter((wait) => {
      const intervalMs = Math.max(Math.min((wait.askedAtMs - wait.beganAtMs) / 10, MAX_POLL_MS), TICK_MS);
      return this.#hasExpired(wait) || (wait.kind !== "sleep" && this.journal.nowMs() - wait.askedAtMs >= intervalMs);
    });
  }

  #hasExpired({ pending: { until } }: Watched): boolean {
    return until ? Date.parse(until) <= this.journal.nowMs() : false;
  }

  /** Returns the answer if the wait is over. */
  async #poll(wait: Watched): Promise<Wire<"WaitAnswer"> | undefined> {
    const answer = await wait.poll();
    wait.askedAtMs = this.journal.nowMs();
    if (!answer.pending) return answer;
    // A step's turn under a limit may have been postponed.
    wait.pending = { ...wait.pending, until: answer.pending.until };
    return undefined;
  }
}
