import { startTimer } from "../../time.js";
import { setImmediate } from "../../timers.js";

/** The operations that a handler has in progress. Concurrent branches can have several at once. */
export class Branches {
  readonly #operations = new Set<Promise<unknown>>();
  readonly #yielding: (() => void)[] = [];
  readonly #waiting: (() => void)[] = [];

  get operations(): ReadonlySet<Promise<unknown>> {
    return this.#operations;
  }

  add(operation: Promise<unknown>): void {
    this.#operations.add(operation);
  }

  delete(operation: Promise<unknown>): void {
    this.#operations.delete(operation);
    this.#resumeIfQuiet();
  }

  /** Holds the calling operation until the other branches have gone as far as they can. */
  yield(): Promise<void> {
    return new Promise((resume) => this.#hold(this.#yielding, resume));
  }

  /** The same, but it also lets those that have yielded go on. It gives up after `limitMs`, and then returns false. */
  exhaust(limitMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      const resume = () => {
        cancelTimer?.();
        resolve(true);
      };
      const giveUp = () => {
        this.#waiting.splice(this.#waiting.indexOf(resume), 1);
        resolve(false);
      };
      const cancelTimer = limitMs === Infinity ? undefined : startTimer(limitMs, giveUp);
      this.#hold(this.#waiting, resume);
    });
  }

  #hold(line: (() => void)[], resume: () => void): void {
    line.push(resume);
    this.#resumeIfQuiet();
  }

  get #isQuiet(): boolean {
    const held = this.#yielding.length + this.#waiting.length;
    return held > 0 && held === this.#operations.size;
  }

  /** A branch whose operation has just ended gets one turn of the event loop to begin its next. */
  #resumeIfQuiet(): void {
    if (!this.#isQuiet) return;
    setImmediate(() => {
      if (this.#isQuiet) (this.#yielding.shift() ?? this.#waiting.shift())?.();
    });
  }
}
