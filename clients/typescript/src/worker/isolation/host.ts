// The inside of a child process, which makes one call at a time for an isolated worker.

import { flushSpans } from "../../hooks/tracing.js";
import { AttemptTimeoutError, CancelledError, LeaseLostError, ShutdownError } from "../../model/errors.js";
import { summarize, traceOf } from "../../model/thrown.js";
import { performance } from "../../runtime/timers.js";
import { Attempt } from "../attempt.js";
import { Call } from "../call.js";
import { execute } from "../execute.js";
import { freshScopes } from "../in-process.js";
import { Leases } from "../leases.js";
import { Link } from "../link.js";
import { nameOf, origin } from "../origin.js";
import { RELEASE } from "../outcome.js";
import type { Parts } from "../queue-workers.js";
import { type JobEnd, type Load, type Order, report, type Start, type Stop } from "./messages.js";

const STOP_REASONS = { AttemptTimeoutError, CancelledError, LeaseLostError, ShutdownError };

export class Host {
  readonly #link: Link;
  readonly #inFreshScope = freshScopes();
  #current: Call | undefined;
  #isDamaged = false;

  constructor(
    private readonly parts: Parts,
    private readonly load: Load,
  ) {
    this.#link = Link.open(parts.http, load.queue, load.robot, { graceMs: parts.graceMs, hasReachedServer: true });
    // The listener is added only at an error. Sentry's listener ends the process only if there is no other, so a
    // permanent one would leave the call hanging.
    process.on("uncaughtExceptionMonitor", () => {
      if (process.listenerCount("uncaughtException") === 0)
        process.once("uncaughtException", (error) => this.#onUncaught(error));
    });
    process.on("message", (order: Order) => {
      if (order.kind === "start") this.#start(order);
      else if (order.kind === "stop") this.#stop(order);
      else if (order.kind === "exit") void flushSpans().finally(() => process.exit(0));
    });
  }

  readonly isInJob = (): boolean => origin.getStore() !== undefined;

  #start({ queue, items, nowMs, ledger }: Start): void {
    const { handlers, lease, http } = this.parts;
    http.ledger = ledger;
    const link = this.#link.forQueue(queue);
    const attempts = items.map((raw) => new Attempt(raw, performance.now(), (claimedAtMs) => nowMs - claimedAtMs));
    const call = new Call({ link, leases: new Leases(link, lease) }, handlers.find(queue, items[0]?.name), attempts);
    this.#current = call;
    call.onOutage = (waitedMs) => {
      if (call === this.#current) report({ kind: "outage", waitedMs });
    };
    // The parent names the step if it has to kill this process, or finds it dead.
    call.onStep = ({ id, step }) => {
      if (call === this.#current) report({ kind: "step", id, step });
    };
    // The parent gives a job back if its child dies without acknowledging it, so this must be sent before the handler
    // runs.
    report({ kind: "acknowledged" }, (error) => {
      if (!error) this.#inFreshScope(() => void origin.run(nameOf(call), () => this.#run(call)));
    });
  }

  async #run(call: Call): Promise<void> {
    await execute(call);
    this.#current = undefined;
    report({
      kind: "ended",
      jobs: toJobEnds(call.attempts),
      hasTimedOut: call.stopReason instanceof AttemptTimeoutError,
      memory: this.load.reportsMemory ? process.memoryUsage.rss() : 0,
      isDamaged: this.#isDamaged,
    });
  }

  #stop({ id, name, message }: Stop): void {
    const [call, Reason] = [this.#current, STOP_REASONS[name as keyof typeof STOP_REASONS]];
    if (!call || !Reason) return;
    const attempt = call.isShared ? call.attempts.find((each) => each.id === id) : call.first;
    if (attempt && Reason === LeaseLostError) attempt.lost = true;
    if (attempt) attempt.askToStop(new Reason(message));
    else call.stop(new Reason(message));
  }

  /** A promise that one job has forgotten to await must not fail the next. */
  #onUncaught(error: unknown): void {
    const job = origin.getStore();
    console.error(`acta: an uncaught error${job ? ` of ${job}` : ""}: ${traceOf(error)}`);
    if (!job || (this.#current && job === nameOf(this.#current))) process.exit(1);
    this.#isDamaged = true;
  }
}

function toJobEnds(attempts: readonly Attempt[]): JobEnd[] {
  // The jobs of a batch share an error, whose summary is then sent once.
  const errors = new Set(attempts.map(({ error }) => error));
  errors.delete(undefined);
  const summaries = new Map(Array.from(errors, (error) => [error, summarize(error)]));
  return attempts.map(({ outcome = RELEASE, error }) => {
    // A failure's details need not be cloneable, and are in the JSON already.
    const failure = outcome.failure && { ...outcome.failure, details: undefined };
    return { outcome: { ...outcome, failure }, thrown: failure && summaries.get(error) };
  });
}
