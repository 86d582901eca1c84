// Returns the saved outcomes of parallel branches in the order in which they were saved.

import { passTurns } from "./branches.js";
import type { Journal } from "./journal.js";

export class ReplayOrder {
  /** By ascending position. */
  readonly #held: { position: number; release: () => void }[] = [];
  #isReleasing = false;

  constructor(private readonly journal: Journal) {}

  /** Whether a replayed call is held, or its branch may not have come to its next call yet. */
  get isActive(): boolean {
    return this.#isReleasing;
  }

  /** Resolves when the other branches have gone as far as they can, and no held call has a lower position. */
  hold(position: number): Promise<void> {
    return new Promise((release) => {
      const index = this.#held.findLastIndex((other) => other.position <= position) + 1;
      this.#held.splice(index, 0, { position, release });
      if (!this.#isReleasing) void this.#releaseAll();
    });
  }

  async #releaseAll(): Promise<void> {
    this.#isReleasing = true;
    for (;;) {
      await this.#letBranchesGo();
      const next = this.#held.shift();
      if (!next) break;
      next.release();
    }
    this.#isReleasing = false;
  }

  async #letBranchesGo(): Promise<void> {
    for (let answers; answers !== this.journal.answers;) {
      answers = this.journal.answers;
      await answers;
      await passTurns();
    }
  }
}
