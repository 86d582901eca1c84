// Long polls, and the decision that a worker has run out of work.

import { pause, type Scope } from "../bounds.js";
import type { ActaError } from "../errors.js";
import { clearTimeout, performance, setTimeout } from "../timers.js";
import type { Attempt } from "./attempt.js";
import type { Group } from "./batches/group.js";
import type { SendOptions } from "./claims.js";
import type { Delivery, QueueWorkers } from "./queue-workers.js";
import { addUp, describe, mayBeHeldBack, readRemainder, type Remainder } from "./remainder.js";
import { Undecryptable } from "./undecryptable.js";

// A stopping worker lets its poll return, because the server may be claiming for it just then. So polls are short.
const LONG_POLL_MS = 2000;
const POLL_OVERDUE_MS = LONG_POLL_MS + 3000;
// A server that is shutting down answers polls at once.
const MIN_POLL_MS = 50;
// The server looks up the limits after the claim, so it does not name one that has let go in between. Ready jobs without a
// named limit therefore get a few more short polls. They may also just be paused.
const RECHECKS = 3;
const RECHECK_POLL_MS = 100;
// How often an idle worker of several queues asks each why it gives nothing, to warn of suspensions.
const SURVEY_MS = 30_000;

interface QueueRemainder {
  queue: string;
  remainder: Remainder;
}

/** @internal */
export class Intake {
  remainder: Remainder | undefined;
  readonly #queueWorkers: QueueWorkers;
  readonly #controller = new AbortController();
  readonly #scope: Scope = { signal: this.#controller.signal };
  readonly #undecryptable = new Undecryptable();
  #stopped = false;
  #overdue: NodeJS.Timeout | undefined;
  #surveyAtMs = 0;
  #warnedOfLimit = false;

  /** An outage ends the run once it has lasted for `idleMs` and `outageMs`. */
  constructor(
    queueWorkers: QueueWorkers,
    readonly idleMs: number,
    private readonly outageMs: number,
    private readonly waitForLimits: boolean,
  ) {
    this.#queueWorkers = queueWorkers;
  }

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
  }

  close(): void {
    clearTimeout(this.#overdue);
    this.#controller.abort();
  }

  /** Claims for this many slots in one poll, which is shorter than `waitMs` if that is long. */
  async poll(slots: number, waitMs: number, outageMs = Infinity): Promise<Delivery | undefined> {
    const delivery = await this.#poll(waitMs, outageMs, async (pollMs, sendOptions) => {
      await this.#queueWorkers.register(sendOptions);
      return this.#queueWorkers.claim(slots, pollMs, sendOptions);
    });
    return delivery ?? (performance.now() < this.#surveyAtMs ? undefined : this.#survey(slots, waitMs + outageMs));
  }

  /** The same for the room in a batch. */
  fill({ queueWorker, route, room }: Group, waitMs: number): Promise<Delivery | undefined> {
    return this.#poll(waitMs, Infinity, async (pollMs, sendOptions) => {
      if (!route.batch || !this.#queueWorkers.mayClaim(queueWorker)) return undefined;
      return this.#queueWorkers.claimNamed(queueWorker, route.batch.name, room, pollMs, sendOptions);
    });
  }

  /** Claims for a worker that holds nothing. No jobs means that its run is over. */
  async claimOrFinish(slots: number): Promise<Delivery | undefined> {
    if (this.isFutile) return this.#finish(await this.#readRemainders("undecryptable"));
    const { logger } = this.#queueWorkers.link;
    for (let waitMs = this.idleMs, rechecks = 0, wasLimited = false; ;) {
      const delivery = (await this.#pollFor(slots, waitMs)) ?? (await this.#survey(slots, this.outageMs));
      if (delivery || this.#stopped) return delivery;
      const queues = await this.#readRemainders();
      const heldBack = queues.filter(({ remainder }) => this.waitForLimits && mayBeHeldBack(remainder));
      const limited = heldBack.find(({ remainder }) => remainder.limits.length > 0);
      if (limited) {
        this.#undecryptable.reset();
        if (wasLimited && !this.#warnedOfLimit) {
          logger.warn(`waiting for a limit on ${limited.queue}: ${describe(limited.remainder)}`);
          this.#warnedOfLimit = true;
        }
        [waitMs, rechecks, wasLimited] = [LONG_POLL_MS, 0, true];
      } else if (heldBack.length > 0 && rechecks < RECHECKS) {
        [waitMs, rechecks] = [RECHECK_POLL_MS, rechecks + 1];
      } else {
        return this.#finish(queues);
      }
    }
  }

  #finish(queues: QueueRemainder[]): undefined {
    const { logger } = this.#queueWorkers.link;
    for (const { queue, remainder } of queues)
      if (remainder.unfinished !== 0) logger.warn(`nothing more to claim in ${queue}: ${describe(remainder)}`);
    this.remainder = queues.map(({ remainder }) => remainder).reduce(addUp);
  }

  async #pollFor(slots: number, waitMs: number): Promise<Delivery | undefined> {
    const deadlineMs = performance.now() + waitMs;
    do {
      const delivery = await this.poll(slots, Math.max(deadlineMs - performance.now(), 0), this.outageMs);
      if (delivery) return delivery;
    } while (!this.#stopped && performance.now() < deadlineMs);
    return undefined;
  }

  /** An empty claim on several queues gives no reasons, so this asks each queue. */
  async #survey(slots: number, outageMs: number): Promise<Delivery | undefined> {
    if (this.#queueWorkers.all.length === 1 || this.#stopped) return undefined;
    this.#surveyAtMs = performance.now() + SURVEY_MS;
    return this.#poll(0, outageMs, (_, sendOptions) => this.#queueWorkers.claimInTurn(slots, sendOptions));
  }

  async #poll(
    waitMs: number,
    outageMs: number,
    claim: (pollMs: number, sendOptions: SendOptions) => Promise<Delivery | undefined>,
  ): Promise<Delivery | undefined> {
    const earliestEndMs = performance.now() + Math.min(waitMs, MIN_POLL_MS);
    try {
      const pollMs = Math.min(waitMs, LONG_POLL_MS);
      const delivery = this.isFutile ? undefined : await claim(pollMs, this.#retryFor(waitMs + outageMs));
      if (delivery) return delivery;
      const earlyMs = earliestEndMs - performance.now();
      if (earlyMs > 0) await pause(earlyMs, this.#scope.signal);
    } catch (error) {
      // An unanswered claim is repeated when the worker signs off, and reported if that fails too.
      if (!this.#stopped) throw error;
    }
    return undefined;
  }

  #readRemainders(reason?: string): Promise<QueueRemainder[]> {
    const sendOptions = this.#retryFor(this.outageMs);
    return Promise.all(
      this.#queueWorkers.all.map(async (queueWorker) => ({
        queue: queueWorker.link.queue,
        remainder: await readRemainder(queueWorker, sendOptions, reason),
      })),
    );
  }

  #retryFor(durationMs: number): SendOptions {
    const { link } = this.#queueWorkers;
    const deadlineMs = performance.now() + durationMs;
    const retry = (error: ActaError) => !this.#stopped && link.mayPass(error) && performance.now() < deadlineMs;
    return { retry, scope: this.#scope };
  }
}
