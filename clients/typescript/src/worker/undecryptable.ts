// Notices that a worker does nothing but give back the same encrypted jobs.
//
// A job whose key is missing is snoozed for up to a minute. If a pass over the backlog takes longer than that, no claim
// is ever empty. One repeat proves nothing, because a snoozed job keeps its place ahead of those not yet seen.

import { performance } from "../timers.js";
import type { Attempt } from "./attempt.js";

export const MAX_KEY_SNOOZE_MS = 60_000;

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
