// Keeps the jobs that a worker has claimed ahead from starting, until it knows that a claim would still take them.

import { performance } from "../runtime/timers.js";
import type { Attempt } from "./attempt.js";
import type { Leases } from "./leases.js";
import { mayStopClaims } from "./outcome.js";
import type { Delivery, QueueWorkers } from "./queue-workers.js";

export class Ahead {
  /** The ended jobs that may stop claims, until their settles have ended. */
  readonly #unsettled = new Set<Attempt>();
  #heartbeats = 0;
  /** When a settle last said that it may have stopped claims, on the monotonic clock. */
  #holdsBackAtMs = -Infinity;

  /** `onAnswered` hears that no request is awaited any more. */
  constructor(
    private readonly queueWorkers: QueueWorkers,
    private readonly onAnswered: () => void,
  ) {}

  /** While it does, no job may start. */
  get awaitsAnswer(): boolean {
    return this.#unsettled.size + this.#heartbeats > 0;
  }

  noteEnded(attempts: readonly Attempt[]): void {
    for (const attempt of attempts) if (mayStopClaims(attempt.outcome)) this.#unsettled.add(attempt);
  }

  /** The settle of this wave was answered, or has failed. */
  noteSettled(wave: readonly Attempt[]): void {
    const wasWaiting = this.awaitsAnswer;
    for (const attempt of wave) this.#unsettled.delete(attempt);
    if (wave.some(({ receipt }) => receipt?.holdsBack)) {
      this.#holdsBackAtMs = performance.now();
      // Queues may share a limit.
      for (const { leases } of this.queueWorkers.all) void this.#ask(leases, [...leases.held]);
    }
    if (wasWaiting && !this.awaitsAnswer) this.onAnswered();
  }

  /** Asks about jobs that may have been on their way when the others were asked about. */
  noteDelivery({ queueWorker, attempts }: Delivery): void {
    if (attempts.some(({ requestedAtMs }) => requestedAtMs < this.#holdsBackAtMs))
      void this.#ask(queueWorker.leases, attempts);
  }

  async #ask(leases: Leases, attempts: readonly Attempt[]): Promise<void> {
    const unstarted = attempts.filter(({ stage }) => stage === "claimed");
    if (unstarted.length === 0) return;
    this.#heartbeats++;
    await leases.recheck(unstarted);
    this.#heartbeats--;
    if (!this.awaitsAnswer) this.onAnswered();
  }
}
