// Gets a worker past a backlog whose key it lacks, and notices when nothing else is left.

import { performance } from "../timers.js";
import type { Attempt } from "./attempt.js";
import { plain } from "./outcome.js";

/** The longest that a job is snoozed for a missing key, unless its worker is stalled. */
export const MAX_KEY_SNOOZE_MS = 60_000;
/** Without a limit, a steady flood of such jobs would be postponed ever further. */
const MAX_STALL_MS = 3_600_000;

/**
 * The time that a worker has spent only giving back jobs, less the time spent otherwise. It is added to their snoozes. They
 * then return half as fast as the worker gives them back, so it reaches the jobs behind them.
 */
export class Stall {
  /** Whether the worker has found neither work nor an empty queue since it last gave back a job. */
  isOngoing = false;
  #lengthMs = 0;
  #measuredAtMs = 0;

  /** Takes each attempt before it is settled, and lengthens the snooze of one whose key is missing. */
  apply(attempt: Attempt): void {
    const { outcome } = attempt;
    if (outcome?.missingKey) {
      const dueMs = Date.parse((JSON.parse(outcome.json) as { until: string }).until) + this.#measure();
      attempt.outcome = { ...outcome, ...plain({ outcome: "snooze", until: new Date(dueMs).toISOString() }) };
    }
    if (outcome?.name !== "release") this.isOngoing = Boolean(outcome?.missingKey);
  }

  #measure(): number {
    const passedMs = performance.now() - this.#measuredAtMs;
    // A longer gap is an outage.
    const isStalled = this.isOngoing && passedMs < MAX_KEY_SNOOZE_MS;
    this.#measuredAtMs += passedMs;
    this.#lengthMs = Math.min(Math.max(this.#lengthMs + (isStalled ? passedMs : -passedMs), 0), MAX_STALL_MS);
    return this.#lengthMs;
  }
}

/** Ends a run that returning jobs keep from becoming idle. One repeat proves nothing, since others may be behind it. */
export class Undecryptable {
  /** The ids of the jobs that were given back since the worker last did anything else. */
  readonly #givenBack = new Set<string>();
  #firstRepeatAtMs: number | undefined;
  #lastRepeatAtMs = 0;

  /** Whether only repeats have come for this long, and for at least the longest snooze. */
  hasRepeatedFor(durationMs: number): boolean {
    if (this.#firstRepeatAtMs === undefined) return false;
    return this.#lastRepeatAtMs - this.#firstRepeatAtMs >= Math.max(durationMs, MAX_KEY_SNOOZE_MS);
  }

  note({ id, outcome }: Attempt): void {
    if (outcome?.name === "release") return;
    if (!outcome?.missingKey) {
      this.reset();
    } else if (this.#givenBack.has(id)) {
      this.#lastRepeatAtMs = performance.now();
      this.#firstRepeatAtMs ??= this.#lastRepeatAtMs;
    } else {
      this.#givenBack.add(id);
      this.#firstRepeatAtMs = undefined;
    }
  }

  reset(): void {
    if (this.#givenBack.size > 0) this.#givenBack.clear();
    this.#firstRepeatAtMs = undefined;
  }
}
