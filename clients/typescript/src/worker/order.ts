// The order in which a worker tries its queues.

import { Queue } from "../clients/queue.js";
import { type Target, targetNamed } from "../items/batch.js";
import { checkObject, ValidationError } from "../model/errors.js";
import { checkInteger } from "../model/names.js";
import { performance } from "../runtime/timers.js";

/** One queue, a list in strict order, or queues with weights from 1 to 1,000, which are their shares of the starts. */
export type WorkerQueues = string | Queue | readonly (string | Queue)[] | Readonly<Record<string, number>>;

/** By qualified name. In strict order each is infinite, so that no queue ever falls behind another. */
export type Weights = ReadonlyMap<string, number>;

const MAX_WEIGHT = 1000;

export function checkQueues(given: WorkerQueues): { weights: Weights; targets: Target[] } {
  const targets: Target[] = [];
  const weights = new Map<string, number>();
  const add = (queue: string | Queue, weight: number) => {
    const target = queue instanceof Queue ? queue.target : targetNamed(queue);
    if (weights.has(target.queue)) throw new ValidationError(`the worker's queues have ${target.queue} twice`);
    weights.set(target.queue, weight);
    targets.push(target);
  };
  if (typeof given !== "object" || given instanceof Queue || Array.isArray(given)) {
    for (const queue of [given].flat()) add(queue as string | Queue, Infinity);
  } else {
    checkObject(given, "the worker's queues, unless they are an array,");
    for (const [queue, weight] of Object.entries(given))
      add(queue, checkInteger(`the weight of ${queue}`, weight, 1, MAX_WEIGHT));
  }
  if (weights.size === 0) throw new ValidationError("a worker needs at least one queue");
  return { weights, targets };
}

/** Stride scheduling: the queue with the lowest pass is first, and each start adds 1 / weight to it. */
export class Order<Member> {
  readonly #strides = new Map<Member, { weight: number; pass: number }>();
  /** When each failure queue is next first. Until then it is last. */
  readonly #dueAtMs = new Map<Member, number>();
  /** The queues that come after all others for now, in that order. */
  readonly #postponed = new Set<Member>();

  constructor(private readonly failureIntervalMs: number) {}

  /** A failure queue has no weight. */
  add(member: Member, weight: number | undefined): void {
    if (weight === undefined) this.#dueAtMs.set(member, 0);
    else this.#strides.set(member, { weight, pass: 0 });
  }

  current(): Member[] {
    const order = [...this.#strides].sort(([, one], [, other]) => one.pass - other.pass).map(([member]) => member);
    for (const [member, dueAtMs] of this.#dueAtMs) {
      if (dueAtMs <= performance.now()) order.unshift(member);
      else order.push(member);
    }
    return [...order.filter((member) => !this.#postponed.has(member)), ...this.#postponed];
  }

  /** Makes a queue the last, until `resume`. */
  postpone(member: Member): void {
    this.#postponed.delete(member);
    this.#postponed.add(member);
  }

  resume(): void {
    if (this.#postponed.size > 0) this.#postponed.clear();
  }

  /** Notes a claim that has tried these queues in order, and has got `count` jobs from `source`, if it has got any. */
  note(tried: readonly Member[], source: Member | undefined, count: number): void {
    const stride = source && this.#strides.get(source);
    for (const empty of source ? tried.slice(0, tried.indexOf(source)) : tried) {
      const skipped = this.#strides.get(empty);
      if (!skipped) this.#dueAtMs.set(empty, performance.now() + this.failureIntervalMs);
      // An empty queue cannot save up its share for later.
      else if (stride) skipped.pass = Math.max(skipped.pass, stride.pass);
    }
    if (stride) stride.pass += count / stride.weight;
    else if (source) this.#dueAtMs.set(source, 0);
  }
}
