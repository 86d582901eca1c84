// Collects claimed jobs into batches, and fills those with further claims.
//
// A claim can bring more batches than there are slots, because a job whose batch has failed needs a smaller one.
// Those wait here, and get the next free slots.

import { startTimer } from "../../model/time.js";
import { performance } from "../../runtime/timers.js";
import type { Attempt } from "../attempt.js";
import type { Intake } from "../intake.js";
import type { QueueWorker } from "../queue-worker.js";
import type { Delivery } from "../queue-workers.js";
import { type Group, place } from "./group.js";

export interface Owner {
  /** Takes the result of a claim that was made for this group. */
  receive(delivery: Delivery | undefined, group: Group): void;
  /** Takes a group that has a slot, and is complete. */
  dispatch(group: Group): void;
  /** Takes a group that has got no slot in time. */
  release(group: Group): void;
  fail(error: unknown): void;
}

export class Collector {
  /** Without a slot, oldest first. */
  readonly #waiting = new Set<Group>();
  readonly #filling = new Set<Group>();
  readonly #timers = new Map<Group, () => void>();
  #claims = 0;

  constructor(
    private readonly intake: Intake,
    private readonly owner: Owner,
  ) {}

  /** How many batches need a slot. */
  get waiting(): number {
    return this.#waiting.size;
  }

  /** Includes the claims in flight, because a claim can outlast its batch if other claims fill the batch first. */
  get isBusy(): boolean {
    return this.#claims + this.#waiting.size > 0;
  }

  add(queueWorker: QueueWorker, attempts: readonly Attempt[], preferred?: Group): void {
    const groups = [...this.#filling, ...this.#waiting];
    if (preferred && this.#filling.has(preferred)) groups.unshift(preferred);
    const grown = new Set(attempts.map((attempt) => place(groups, queueWorker, attempt)));
    for (const group of grown) {
      if (!this.#filling.has(group)) this.#waiting.add(group);
      this.#watchDeadline(group);
      if (group.room === 0 && this.#filling.has(group)) this.#close(group);
    }
    // Some jobs did not fit the batch that they were claimed for. Further claims would bring more, which have no slot.
    if (preferred && [...grown].some((group) => group !== preferred)) this.#close(preferred);
  }

  /** Gives a slot to the oldest batch without one. */
  admit(): void {
    const [group] = this.#waiting;
    if (!group) return;
    this.#waiting.delete(group);
    this.#filling.add(group);
    if (group.room > 0) void this.#fill(group);
    else this.#close(group);
  }

  /** Stops collecting for the batches that have such a job. */
  closeWhere(matches: (attempt: Attempt) => boolean): void {
    for (const group of [...this.#filling, ...this.#waiting]) if (group.attempts.some(matches)) this.#close(group);
  }

  async #fill(group: Group): Promise<void> {
    const endMs = group.openedAtMs + (group.route.batch?.waitMs ?? 0);
    const leftMs = () => Math.max(Math.min(endMs, group.deadlineMs) - performance.now(), 0);
    do {
      this.#claims++;
      const delivery = await this.intake.fill(group, leftMs()).catch((error: unknown) => void this.owner.fail(error));
      this.#claims--;
      this.owner.receive(delivery, group);
    } while (this.#filling.has(group) && leftMs() > 0);
    this.#close(group);
  }

  #watchDeadline(group: Group): void {
    if (group.deadlineMs === Infinity) return;
    this.#timers.get(group)?.();
    const cancel = startTimer(group.deadlineMs - performance.now(), () => this.#close(group));
    this.#timers.set(group, cancel);
  }

  #close(group: Group): void {
    this.#timers.get(group)?.();
    this.#timers.delete(group);
    if (this.#filling.delete(group)) this.owner.dispatch(group);
    else if (this.#waiting.delete(group)) this.owner.release(group);
  }
}
