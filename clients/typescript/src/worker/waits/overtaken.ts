// Holds back a call that was overtaken in an earlier run, until this run has come as far.

import { startTimer } from "../../model/time.js";
import type { Wire } from "../../model/wire.js";
import { onAbort } from "../../runtime/bounds.js";
import { performance } from "../../runtime/timers.js";
import type { Journal } from "./journal.js";
import type { Runner } from "./races.js";

export class Overtaken {
  /** For each held call, a function that releases it if it is due. */
  readonly #held = new Set<() => void>();

  constructor(private readonly journal: Journal) {
    journal.onReach = () => this.releaseDue();
  }

  /** The patience is for a handler that has changed, and never comes to those keys. */
  async hold(
    { outer, beganAtMs }: Runner,
    { by, patienceMs }: NonNullable<Wire<"SavedCall">["overtaken"]>,
  ): Promise<void> {
    const { journal } = this;
    const { attempt } = journal.run;
    // A step may outlive the handler, and must then still take the same path.
    const isUnheard = () => journal.run.hasEnded && outer === undefined;
    const isDue = () => isUnheard() || attempt.stopReason || by.every((key) => journal.hasReached(key));
    await new Promise<void>((resolve) => {
      const release = () => {
        this.#held.delete(releaseIfDue);
        cancel();
        forget();
        resolve();
      };
      const releaseIfDue = () => void (isDue() && release());
      const cancel = startTimer(beganAtMs + patienceMs - performance.now(), release);
      const forget = onAbort(attempt.signal, release);
      this.#held.add(releaseIfDue);
      releaseIfDue();
    });
    // If the call returned now, it would win its race.
    attempt.throwIfStopped();
  }

  releaseDue(): void {
    for (const releaseIfDue of this.#held) releaseIfDue();
  }
}
