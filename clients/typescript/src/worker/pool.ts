// The slots of a running worker.
//
// Each job, or batch of jobs, occupies a slot until it is settled. A settle refills the slots of its wave in the same
// request. The poller long-polls for the slots that stayed empty, so a result never waits behind a poll.

import { ShutdownError } from "../model/errors.js";
import { within } from "../runtime/bounds.js";
import { clearImmediate, performance, setImmediate } from "../runtime/timers.js";
import { Ahead } from "./ahead.js";
import type { Attempt } from "./attempt.js";
import { Collector } from "./batches/collector.js";
import type { Group } from "./batches/group.js";
import { unwatchBlocks, watchBlocks } from "./blocks.js";
import { Call } from "./call.js";
import type { Intake } from "./intake.js";
import { HELD_BACK, stopped } from "./outcome.js";
import type { QueueWorker } from "./queue-worker.js";
import type { Delivery, QueueWorkers } from "./queue-workers.js";
import { Settler } from "./settler.js";
import type { JobsAtStop } from "./signals.js";

// How long prefetched jobs follow each other before the event loop gets a turn.
const SLICE_MS = 20;
// How long handlers get to react to their signal after the grace period.
const ABORT_MS = 4000;
/** How long a stop takes at most after the grace period. It leaves a margin to the documented 8 seconds. */
export const STOP_MS = 7750;
// How often a worker that ends when idle checks whether it is.
const IDLE_CHECK_MS = 250;

const shutdown = () => new ShutdownError("the worker is shutting down");

type Work = Pick<Group, "queueWorker" | "route" | "attempts">;

export interface PoolOptions {
  concurrency: number;
  prefetch: number;
  hasBatches: boolean;
  graceMs: number | "none";
  runner: (pool: Pool) => Runner;
}

export interface Runner {
  /** Runs a handler, sets the attempts' outcomes, and then calls the pool's `finish`, never synchronously. */
  execute(call: Call): void;
  /** Called first, before any claim. */
  open?(): void;
  /** It may be called again. */
  close?(): Promise<void>;
}

export class Pool {
  /** Final once `run` has ended. */
  jobsAtStop: JobsAtStop = "none";
  readonly #runner: Runner;
  readonly #collector: Collector;
  /** Set if it has prefetch or batches. */
  readonly #ahead: Ahead | undefined;
  readonly #settlers = new Map<Call["queueWorker"], Settler>();
  readonly #ready: Work[] = [];
  readonly #running = new Set<Call>();
  /** The running calls whose jobs have gone to the settler. */
  readonly #settled = new Set<Call>();
  #slots: number;
  #occupied = 0;
  /** The free slots that the current poll may fill. */
  #promised = 0;
  #withheld = 0;
  #polling = true;
  #stopping = false;
  #sliceStartMs = 0;
  #nextSlice: NodeJS.Immediate | undefined;
  #failure: { error: unknown } | undefined;
  #wakePoller: (() => void) | undefined;
  #wakeRun: (() => void) | undefined;

  constructor(
    private readonly queueWorkers: QueueWorkers,
    private readonly intake: Intake,
    private readonly options: PoolOptions,
  ) {
    this.#slots = options.concurrency + options.prefetch;
    this.#runner = options.runner(this);
    this.#collector = new Collector(intake, {
      receive: (delivery, group) => this.#refill(0, delivery, group),
      dispatch: (group) => this.#dispatch(group),
      release: (group) => this.#release(group, false),
      fail: (error) => this.fail(error),
    });
    if (options.prefetch > 0 || options.hasBatches) {
      this.#ahead = new Ahead(queueWorkers, () => this.#review());
      queueWorkers.link.worker.onHeldBack = () => this.#review();
    }
    for (const queueWorker of queueWorkers.all) {
      const send = (wave: Attempt[], freed: number) => this.#settle(queueWorker, wave, freed);
      this.#settlers.set(queueWorker, new Settler(send, (freed, delivery) => this.#refill(freed, delivery)));
    }
  }

  get isStopping(): boolean {
    return this.#stopping;
  }

  /** Whether it is stopping, and not because of an error. */
  get isLeaving(): boolean {
    return this.#stopping && !this.#failure;
  }

  /** Works until it is stopped or idle. An error that retries cannot mend stops it too, and is thrown at the end. */
  async run(): Promise<void> {
    this.#runner.open?.();
    void this.#poll();
    await this.#until(() => this.#stopping, Infinity);
    const { graceMs } = this.options;
    await (graceMs === "none" ? this.#dropRunning() : this.#awaitRunning(graceMs));
    for (const settler of this.#settlers.values()) settler.close();
    this.intake.close();
    // The jobs whose handlers have not stopped are given back. Those handlers end only with the process.
    for (const call of this.#running) {
      call.endUnstopped();
      unwatchBlocks(call);
    }
    await Promise.all([this.#runner.close?.(), this.queueWorkers.close()]);
    if (this.#failure) throw this.#failure.error;
  }

  stop(): void {
    if (this.#stopping) return;
    this.#stopping = true;
    this.intake.stop();
    this.#collector.closeWhere(() => true);
    for (const work of this.#ready.splice(0)) this.#release(work, true);
    this.#changed();
  }

  /** Stops, and has `run` throw this. */
  fail(error: unknown): void {
    if (!this.queueWorkers.link.closed) this.#failure ??= { error };
    this.stop();
  }

  finish(call: Call): void {
    this.#running.delete(call);
    unwatchBlocks(call);
    if (this.#settled.delete(call)) return this.#refill(1, undefined);
    this.#ahead?.noteEnded(call.attempts);
    this.#settlers.get(call.queueWorker)?.add(call.attempts, true);
    if (this.#ready.length > 0) {
      // Handlers that never wait for I/O would otherwise run the whole prefetch without a heartbeat or a settle.
      if (performance.now() - this.#sliceStartMs < SLICE_MS) this.#startReady();
      else this.#nextSlice ??= setImmediate(() => this.#beginSlice());
    }
    this.#gather();
  }

  /** Settles the jobs of a call that keeps its slot until `finish`. */
  settleEarly(call: Call): void {
    this.#settled.add(call);
    this.#ahead?.noteEnded(call.attempts);
    this.#settlers.get(call.queueWorker)?.add(call.attempts, false);
    this.#gather();
  }

  /** Keeps one handler's slot empty until `restore`. */
  withhold(): void {
    this.#withheld++;
    this.#occupied++;
  }

  restore(): void {
    this.#withheld--;
    this.#refill(1, undefined);
  }

  get #hasRoom(): boolean {
    return this.#running.size + this.#withheld < this.options.concurrency;
  }

  get #hasSlotlessWork(): boolean {
    return this.#collector.isBusy || [...this.#settlers.values()].some(({ isIdle }) => !isIdle);
  }

  async #awaitRunning(graceMs: number): Promise<void> {
    if (this.#running.size > 0 || this.#hasSlotlessWork) this.jobsAtStop = "awaited";
    const isDrained = () => !this.#polling && this.#occupied === this.#withheld && !this.#hasSlotlessWork;
    if (await this.#until(isDrained, graceMs)) return;
    for (const call of this.#running) call.stop(shutdown());
    await this.#until(isDrained, ABORT_MS);
  }

  /** Gives the jobs back as if their handlers had stopped, so that they are due at once. */
  async #dropRunning(): Promise<void> {
    this.jobsAtStop = "dropped";
    const calls = [...this.#running].filter((call) => !this.#settled.has(call));
    for (const call of calls) call.stop(shutdown());
    // Child processes are killed before another worker can get their jobs.
    void this.#runner.close?.();
    for (const call of calls) {
      call.end(stopped(call.stopReason));
      this.settleEarly(call);
    }
    await this.#until(() => !this.#polling && !this.#hasSlotlessWork, ABORT_MS);
  }

  #until(condition: () => boolean, timeoutMs: number): Promise<true | void> {
    const { promise, resolve } = Promise.withResolvers<true>();
    this.#wakeRun = () => condition() && resolve(true);
    this.#wakeRun();
    return within(timeoutMs, promise);
  }

  async #poll(): Promise<void> {
    try {
      while (!this.#stopping) {
        const free = this.#slots - this.#occupied;
        if (free > 0) await this.#claim(free);
        else await new Promise<void>((resolve) => (this.#wakePoller = resolve));
      }
    } catch (error) {
      this.fail(error);
    }
    this.#polling = false;
    this.#changed();
  }

  async #claim(free: number): Promise<void> {
    const { intake } = this;
    const endsWhenIdle = intake.idleMs !== Infinity;
    const mayFinish = endsWhenIdle && this.#occupied === 0 && !this.#hasSlotlessWork;
    this.#promised = free;
    const delivery = await (mayFinish
      ? intake.claimOrFinish(free)
      : intake.poll(free, endsWhenIdle ? IDLE_CHECK_MS : Infinity));
    this.#promised = 0;
    if (mayFinish && !delivery) this.stop();
    this.#refill(0, delivery);
  }

  #refill(freed: number, delivery: Delivery | undefined, filling?: Group): void {
    this.#occupied -= freed;
    this.#beginSlice();
    if (delivery) this.#accept(delivery, filling);
    while (this.#collector.waiting > 0 && this.#occupied + this.#promised < this.#slots) {
      this.#occupied++;
      this.#collector.admit();
    }
    this.#changed();
  }

  #accept(delivery: Delivery, filling: Group | undefined): void {
    const { queueWorker, attempts } = delivery;
    if (this.#stopping || !this.queueWorkers.mayClaim(queueWorker)) return this.#release(delivery, false);
    this.#ahead?.noteDelivery(delivery);
    const batched = [];
    const singles = [];
    for (const attempt of attempts) {
      const route = queueWorker.routeOf(attempt);
      if (route.batch) batched.push(attempt);
      else singles.push({ queueWorker, route, attempts: [attempt] });
    }
    if (batched.length > 0) this.#collector.add(queueWorker, batched, filling);
    for (const work of singles) {
      this.#occupied++;
      this.#dispatch(work);
    }
  }

  #dispatch(work: Work): void {
    // A timeout counts from the claim, so such a job must not wait for a handler.
    const isTimed = work.attempts.some(({ timeoutAtMs }) => timeoutAtMs !== undefined);
    if (isTimed) this.#slots = this.options.concurrency;
    if (this.#stopping) this.#release(work, true);
    else if (this.#ahead?.awaitsAnswer) this.#ready.push(work);
    else if (this.#hasRoom) this.#start(work);
    else if (isTimed) this.#release(work, true);
    else this.#ready.push(work);
  }

  /** Releases the waiting jobs that are held back, and dispatches the others again. */
  #review(): void {
    this.#collector.closeWhere(({ isHeldBack }) => isHeldBack);
    for (const work of this.#ready.splice(0)) {
      const attempts = this.#sift(work);
      if (attempts.length > 0) this.#dispatch({ queueWorker: work.queueWorker, route: work.route, attempts });
    }
  }

  /** Releases the jobs that must not start, and returns the others. The slot goes with the last job. */
  #sift({ queueWorker, attempts }: Work): Attempt[] {
    const live = attempts.filter(({ stopReason, isStale, isHeldBack }) => !stopReason && !isStale && !isHeldBack);
    if (live.length < attempts.length)
      this.#release({ queueWorker, attempts: attempts.filter((each) => !live.includes(each)) }, live.length === 0);
    return live;
  }

  #start(work: Work): void {
    const live = this.#sift(work);
    if (live.length === 0) return;
    const call = new Call(work.queueWorker, work.route, live);
    this.#running.add(call);
    if (call.leftMs !== Infinity) watchBlocks(call);
    this.#runner.execute(call);
  }

  #beginSlice(): void {
    clearImmediate(this.#nextSlice);
    this.#nextSlice = undefined;
    this.#sliceStartMs = performance.now();
    this.#startReady();
  }

  #startReady(): void {
    if (this.#ahead?.awaitsAnswer) return;
    for (let next; this.#hasRoom && (next = this.#ready.shift());) this.#start(next);
  }

  /** Settles jobs whose handler will not be called. */
  #release({ queueWorker, attempts }: Delivery, hasSlot: boolean): void {
    for (const attempt of attempts) attempt.conclude(attempt.isHeldBack ? HELD_BACK : stopped(attempt.stopReason));
    this.#settlers.get(queueWorker)?.add(attempts, hasSlot);
    this.#gather(true);
  }

  #changed(): void {
    this.#gather();
    if (this.#stopping || this.#occupied < this.#slots) this.#wakePoller?.();
    this.#wakeRun?.();
  }

  #gather(mayGrow = this.#running.size + this.#ready.length > 0): void {
    if (!this.queueWorkers.link.closed) for (const settler of this.#settlers.values()) settler.gather(mayGrow);
  }

  #settle(queueWorker: QueueWorker, wave: Attempt[], freed: number): Promise<Delivery | undefined> {
    this.intake.beforeSettling(wave);
    const mayClaim = !this.#stopping && !this.intake.isFutile;
    // The other free slots are the poller's.
    const room = mayClaim ? freed - Math.max(this.#occupied - this.#slots, 0) - this.#collector.waiting : 0;
    const sent = this.queueWorkers.settle(queueWorker, wave, room).catch((error: unknown) => void this.fail(error));
    return this.#ahead ? sent.finally(() => this.#ahead?.noteSettled(wave)) : sent;
  }
}
