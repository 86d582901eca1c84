// Long polls, and the decision that a worker has run out of work.

import type { ActaError } from "../model/errors.js";
import type { Wire } from "../model/wire.js";
import { pause, type Scope } from "../runtime/bounds.js";
import { clearTimeout, performance, setTimeout } from "../runtime/timers.js";
import type { Attempt } from "./attempt.js";
import type { Group } from "./batches/group.js";
import type { SendOptions } from "./claims.js";
import type { QueueWorker } from "./queue-worker.js";
import type { Delivery, QueueWorkers } from "./queue-workers.js";
import { addUp, describe, type Remainder, remainderOf } from "./remainder.js";
import type { Siblings } from "./siblings.js";
import { Undecryptable } from "./undecryptable.js";

// A stopping worker lets its poll return, because the server may be claiming for it just then. Polls are short,
// because the request to end one early may fail or reach another server.
const LONG_POLL_MS = 2000;
const POLL_OVERDUE_MS = LONG_POLL_MS + 3000;
// A server that is shutting down answers polls at once.
const MIN_POLL_MS = 50;

interface QueueRemainder {
  queue: string;
  remainder: Remainder;
}

export class Intake {
  remainder: Remainder | undefined;
  readonly #controller = new AbortController();
  readonly #scope: Scope = { signal: this.#controller.signal };
  readonly #undecryptable = new Undecryptable();
  #stopped = false;
  #openPolls = 0;
  #overdue: NodeJS.Timeout | undefined;
  #warnedOfLimit = false;

  /** An outage ends the run once it has lasted for `idleMs` plus `outageMs`. */
  constructor(
    private readonly queueWorkers: QueueWorkers,
    private readonly siblings: Siblings,
    readonly idleMs: number,
    private readonly outageMs: number,
    private readonly waitForLimits: boolean,
    /** Only polls have this header. A refused settle would count as an invalid outcome. */
    private readonly bareNames: SendOptions["headers"],
  ) {}

  /** Whether a run until idle should claim no more, because it only gets back jobs that it cannot decrypt. */
  get isFutile(): boolean {
    return this.#undecryptable.isAllThatIsLeft;
  }

  beforeSettling(wave: readonly Attempt[]): void {
    if (this.idleMs === Infinity) return;
    for (const attempt of wave) this.#undecryptable.note(attempt);
  }

  stop(): void {
    this.#stopped = true;
    this.#overdue ??= setTimeout(() => this.#controller.abort(), POLL_OVERDUE_MS);
    if (this.#openPolls > 0) this.queueWorkers.link.endPolls(this.#scope);
  }

  close(): void {
    clearTimeout(this.#overdue);
    this.#controller.abort();
  }

  /** Claims for this many slots in one poll, which is shorter than `waitMs` if that is long. */
  poll(slots: number, waitMs: number, outageMs = Infinity, explain?: Wire<"Explain">): Promise<Delivery | undefined> {
    return this.#poll(waitMs, outageMs, async (pollMs, sendOptions) => {
      await this.queueWorkers.register(sendOptions);
      await this.siblings.join(sendOptions);
      return this.#stopped ? undefined : this.queueWorkers.claim(slots, pollMs, { ...sendOptions, explain });
    });
  }

  /** The same for the room in a batch. */
  fill({ queueWorker, route, room }: Group, waitMs: number): Promise<Delivery | undefined> {
    return this.#poll(waitMs, Infinity, async (pollMs, sendOptions) => {
      if (!route.batch || !this.queueWorkers.mayClaim(queueWorker)) return undefined;
      return this.queueWorkers.claimNamed(queueWorker, route.batch.name, room, pollMs, sendOptions);
    });
  }

  /** Claims for a worker that holds nothing. No jobs means that its run is over. */
  async claimOrFinish(slots: number): Promise<Delivery | undefined> {
    if (this.isFutile) return this.#giveUp();
    const { all } = this.queueWorkers;
    for (let waitMs = this.idleMs, hasWaited = false; ;) {
      const delivery = await this.#pollFor(slots, waitMs);
      if (delivery || this.#stopped) return delivery;
      const limited = all.filter(({ verdict }) => verdict?.next === "wait");
      if (all.some(({ verdict }) => verdict?.next === "claim")) {
        waitMs = 0;
      } else if (this.waitForLimits && limited.length > 0) {
        this.#undecryptable.reset();
        if (hasWaited) this.#warnOfLimit(limited);
        [waitMs, hasWaited] = [LONG_POLL_MS, true];
      } else {
        return this.#finish(all.map(({ link, verdict }) => ({ queue: link.queue, remainder: remainderOf(verdict) })));
      }
    }
  }

  #warnOfLimit(limited: QueueWorker[]): void {
    // A verdict does not name a limit that has gained room since the claim.
    const named = limited.find(({ verdict }) => verdict?.limits.length);
    if (!named || this.#warnedOfLimit) return;
    this.#warnedOfLimit = true;
    named.link.logger.warn(`waiting for a limit on ${named.link.queue}: ${describe(remainderOf(named.verdict))}`);
  }

  /** Ends a run that only gets undecryptable jobs. Its claims are never empty, so no verdict has the counts. */
  async #giveUp(): Promise<undefined> {
    const sendOptions = this.#retryFor(this.outageMs);
    const queues = this.queueWorkers.all.map(async (queueWorker) => {
      const states = await queueWorker.countJobs(sendOptions);
      const remainder = remainderOf({ ...queueWorker.verdict, reason: "undecryptable", states });
      return { queue: queueWorker.link.queue, remainder };
    });
    return this.#finish(await Promise.all(queues));
  }

  #finish(queues: QueueRemainder[]): undefined {
    const { logger } = this.queueWorkers.link;
    for (const { queue, remainder } of queues)
      if (remainder.unfinished !== 0) logger.warn(`nothing more to claim in ${queue}: ${describe(remainder)}`);
    this.remainder = queues.map(({ remainder }) => remainder).reduce(addUp);
  }

  /** Polls for all of `waitMs`. Only the last poll asks for the remainder, because counting is costly. */
  async #pollFor(slots: number, waitMs: number): Promise<Delivery | undefined> {
    const deadlineMs = performance.now() + waitMs;
    for (;;) {
      const leftMs = Math.max(deadlineMs - performance.now(), 0);
      const isLast = leftMs <= LONG_POLL_MS;
      const delivery = await this.poll(slots, leftMs, this.outageMs, isLast ? "remainder" : undefined);
      if (delivery || this.#stopped) return delivery;
      if (isLast && performance.now() >= deadlineMs) return undefined;
    }
  }

  async #poll(
    waitMs: number,
    outageMs: number,
    claim: (pollMs: number, sendOptions: SendOptions) => Promise<Delivery | undefined>,
  ): Promise<Delivery | undefined> {
    const earliestEndMs = performance.now() + Math.min(waitMs, MIN_POLL_MS);
    this.#openPolls++;
    try {
      const pollMs = Math.min(waitMs, LONG_POLL_MS);
      const delivery = this.isFutile ? undefined : await claim(pollMs, this.#retryFor(waitMs + outageMs));
      if (delivery) return delivery;
      const earlyMs = earliestEndMs - performance.now();
      if (earlyMs > 0 && !this.#stopped) await pause(earlyMs, this.#scope.signal);
    } catch (error) {
      // An unanswered claim is repeated when the worker signs off, and reported if that fails too.
      if (!this.#stopped) throw error;
    } finally {
      this.#openPolls--;
    }
    return undefined;
  }

  #retryFor(durationMs: number): SendOptions {
    const { link } = this.queueWorkers;
    const deadlineMs = performance.now() + durationMs;
    const retry = (error: ActaError) => !this.#stopped && link.mayPass(error) && performance.now() < deadlineMs;
    return { retry, scope: this.#scope, headers: this.bareNames };
  }
}
