// The slots of a running worker.
//
// Each claimed job occupies a slot until it is settled. The settler sends finished jobs as one wave and refills their slots
// in the same request. The poller long-polls for the slots that stayed empty, so a result never waits behind a poll.

import { ShutdownError } from "../errors.js";
import { startTimer } from "../time.js";
import { clearImmediate, clearTimeout, performance, setImmediate, setTimeout } from "../timers.js";
import type { Attempt } from "./attempt.js";
import type { Intake } from "./intake.js";
import { RELEASE } from "./outcome.js";
import type { Session } from "./session.js";

// How long a finished job waits for others to join its wave.
const LINGER_MS = 1;
// How long prefetched jobs follow each other before the event loop gets a turn.
const SLICE_MS = 20;
// How long handlers get to react to their signal after the grace period.
const ABORT_MS = 5000;
// How often a worker that ends when idle checks whether it is.
const IDLE_CHECK_MS = 250;
// A character takes up to three bytes, and a request up to 32 MiB.
const MAX_WAVE_CHARACTERS = 8 * 1024 * 1024;

export interface PoolOptions {
  concurrency: number;
  prefetch: number;
  graceMs: number;
  runner: (pool: Pool) => Runner;
}

export interface Runner {
  /** Runs a handler, sets the attempt's outcome, and then calls the pool's `finish`, never synchronously. */
  execute(attempt: Attempt): void;
  /** Called first, before any claim. */
  open?(): void;
  close?(): Promise<void>;
}

export class Pool {
  readonly #session: Session;
  readonly #intake: Intake;
  readonly #options: PoolOptions;
  readonly #runner: Runner;
  readonly #ready: Attempt[] = [];
  readonly #running = new Set<Attempt>();
  readonly #finished: Attempt[] = [];
  #slots: number;
  #occupied = 0;
  #withheld = 0;
  #polling = true;
  #settling = false;
  #stopping = false;
  #linger: NodeJS.Timeout | undefined;
  #sliceStartMs = 0;
  #nextSlice: NodeJS.Immediate | undefined;
  #failure: { error: unknown } | undefined;
  #wakePoller: (() => void) | undefined;
  #wakeRun: (() => void) | undefined;

  constructor(session: Session, intake: Intake, options: PoolOptions) {
    this.#session = session;
    this.#intake = intake;
    this.#options = options;
    this.#slots = options.concurrency + options.prefetch;
    this.#runner = options.runner(this);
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
    const isDrained = () => !this.#polling && this.#occupied === this.#withheld;
    if (!(await this.#until(isDrained, this.#options.graceMs))) {
      for (const attempt of this.#running) attempt.stop(new ShutdownError("the worker is shutting down"));
      await this.#until(isDrained, ABORT_MS);
    }
    clearTimeout(this.#linger);
    this.#intake.close();
    await this.#runner.close?.();
    await this.#session.close();
    if (this.#failure) throw this.#failure.error;
  }

  stop(): void {
    if (this.#stopping) return;
    this.#stopping = true;
    this.#intake.stop();
    for (const attempt of this.#ready.splice(0)) this.#release(attempt);
    this.#changed();
  }

  /** Stops, and has `run` throw this. */
  fail(error: unknown): void {
    if (!this.#session.link.closed) this.#failure ??= { error };
    this.stop();
  }

  finish(attempt: Attempt): void {
    this.#running.delete(attempt);
    this.#finished.push(attempt);
    if (this.#ready.length > 0) {
      // Handlers that never wait for I/O would otherwise run the whole prefetch without a heartbeat or a settle.
      if (performance.now() - this.#sliceStartMs < SLICE_MS) this.#startReady();
      else this.#nextSlice ??= setImmediate(() => this.#beginSlice());
    }
    this.#gather();
  }

  /** Keeps one handler's slot empty until `restore`. */
  withhold(): void {
    this.#withheld++;
    this.#occupied++;
  }

  restore(): void {
    this.#withheld--;
    this.#refill(1, []);
  }

  get #hasRoom(): boolean {
    return this.#running.size + this.#withheld < this.#options.concurrency;
  }

  #until(condition: () => boolean, timeoutMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      const cancel = startTimer(timeoutMs, () => resolve(false));
      this.#wakeRun = () => {
        if (!condition()) return;
        cancel();
        resolve(true);
      };
      this.#wakeRun();
    });
  }

  async #poll(): Promise<void> {
    try {
      while (!this.#stopping) {
        const free = this.#slots - this.#occupied;
        if (free <= 0) {
          await new Promise<void>((resolve) => (this.#wakePoller = resolve));
        } else if (this.#occupied > 0 && this.#intake.idleMs !== Infinity) {
          this.#refill(0, await this.#intake.claim(free, IDLE_CHECK_MS));
        } else {
          const attempts = await this.#intake.claimOrFinish(free);
          if (attempts.length === 0) this.stop();
          this.#refill(0, attempts);
        }
      }
    } catch (error) {
      this.fail(error);
    }
    this.#polling = false;
    this.#changed();
  }

  #refill(freed: number, attempts: readonly Attempt[]): void {
    this.#occupied += attempts.length - freed;
    this.#beginSlice();
    for (const attempt of attempts) {
      // A timeout counts from the claim, so such a job must not wait for a handler.
      const isTimed = attempt.timeoutAtMs !== undefined;
      if (isTimed) this.#slots = this.#options.concurrency;
      if (this.#stopping) this.#release(attempt);
      else if (this.#hasRoom) this.#start(attempt);
      else if (isTimed) this.#release(attempt);
      else this.#ready.push(attempt);
    }
    this.#changed();
  }

  #start(attempt: Attempt): void {
    this.#running.add(attempt);
    this.#runner.execute(attempt);
  }

  #beginSlice(): void {
    clearImmediate(this.#nextSlice);
    this.#nextSlice = undefined;
    this.#sliceStartMs = performance.now();
    this.#startReady();
  }

  #startReady(): void {
    for (let next; this.#hasRoom && (next = this.#ready.shift());) this.#start(next);
  }

  #release(attempt: Attempt): void {
    attempt.outcome = RELEASE;
    this.#finished.push(attempt);
  }

  #changed(): void {
    this.#gather();
    if (this.#stopping || this.#occupied < this.#slots) this.#wakePoller?.();
    this.#wakeRun?.();
  }

  /** Sends a wave when no job is left to join it, or after a moment. */
  #gather(): void {
    if (this.#settling || this.#finished.length === 0 || this.#session.link.closed) return;
    if (this.#running.size + this.#ready.length === 0) void this.#settle();
    else this.#linger ??= setTimeout(() => void this.#settle(), LINGER_MS);
  }

  async #settle(): Promise<void> {
    clearTimeout(this.#linger);
    this.#linger = undefined;
    this.#settling = true;
    let characters = 0;
    const excess = this.#finished.findIndex(
      ({ outcome }) => (characters += outcome?.json.length ?? 0) > MAX_WAVE_CHARACTERS,
    );
    const wave = this.#finished.splice(0, excess < 0 ? Infinity : excess);
    // The other free slots are the poller's.
    const room = this.#stopping ? 0 : wave.length - Math.max(this.#occupied - this.#slots, 0);
    let claimed: Attempt[] = [];
    try {
      claimed = await this.#session.settle(wave, room);
    } catch (error) {
      this.fail(error);
    }
    this.#settling = false;
    this.#refill(wave.length, claimed);
  }
}
