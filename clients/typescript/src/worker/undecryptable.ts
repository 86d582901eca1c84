import type { Attempt } from "./attempt.js";
import { RELEASE } from "./outcome.js";

// Once a job was given back this often, the ledger's delays have let the worker reach any job behind it.
const MAX_RETURNS = 20;

/** Ends a run until idle that only gets back jobs whose key the worker lacks. */
export class Undecryptable {
  isAllThatIsLeft = false;
  /** How often each job was given back since the worker last ran one. */
  readonly #returns = new Map<string, number>();

  note({ id, outcome }: Attempt): void {
    if (outcome === RELEASE) return;
    if (!outcome?.missingKey) return this.reset();
    const count = (this.#returns.get(id) ?? 0) + 1;
    this.#returns.set(id, count);
    this.isAllThatIsLeft ||= count >= MAX_RETURNS;
  }

  reset(): void {
    if (this.#returns.size > 0) this.#returns.clear();
    this.isAllThatIsLeft = false;
  }
}
