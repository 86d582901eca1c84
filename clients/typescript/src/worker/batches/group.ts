// The jobs that will share a call.

import { performance } from "../../runtime/timers.js";
import type { Attempt } from "../attempt.js";
import type { Route } from "../handlers.js";
import type { QueueWorker } from "../queue-worker.js";

// A job waits for its batch for at most this fraction of its timeout.
const WAITING_PART = 0.1;

/** For a single handler, it is full with one job. */
export class Group {
  readonly attempts: Attempt[] = [];
  readonly openedAtMs = performance.now();
  /** When a member's timeout allows no more waiting, on the monotonic clock. */
  deadlineMs = Infinity;
  #capacity = Infinity;

  constructor(
    readonly queueWorker: QueueWorker,
    readonly route: Route,
  ) {}

  get room(): number {
    return this.#capacity - this.attempts.length;
  }

  /** Adds the job if it fits. The first always does. */
  offer(attempt: Attempt): boolean {
    const capacity = Math.min(this.#capacity, capacityOf(attempt, this.route.batch?.size ?? 1));
    if (this.attempts.length >= capacity) return false;
    this.#capacity = capacity;
    this.attempts.push(attempt);
    this.deadlineMs = Math.min(this.deadlineMs, performance.now() + attempt.untilPartOfTimeoutMs(WAITING_PART));
    return true;
  }
}

/** The size of the largest batch that the job may be in. */
function capacityOf({ plan }: Attempt, size: number): number {
  return plan.alone ? 1 : Math.max(Math.floor(size / (plan.batchDivisor ?? 1)), 1);
}

/** Puts a job into the first of the groups that takes it, or else into a new one at their end. Returns its group. */
export function place(groups: Group[], queueWorker: QueueWorker, attempt: Attempt): Group {
  const route = queueWorker.routeOf(attempt);
  const found = groups.find(
    (group) => group.queueWorker === queueWorker && group.route === route && group.offer(attempt),
  );
  if (found) return found;
  const group = new Group(queueWorker, route);
  group.offer(attempt);
  groups.push(group);
  return group;
}
