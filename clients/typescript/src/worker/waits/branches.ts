import { setImmediate } from "../../timers.js";

/** The operations that a handler has in progress. Concurrent branches can have several at once. */
export class Branches {
  readonly #operations = new Set<Promise<unknown>>();
  readonly #yielding: (() => void)[] = [];
  #waiting: (() => void)[] = [];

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

  /** The same, but it also lets those that have yielded go on. If `ended` settles first, it returns that result. */
  async exhaust<T>(ended: Promise<T>): Promise<T | undefined> {
    let release: (() => void) | undefined;
    try {
      return await new Promise<T | undefined>((resolve, reject) => {
        release = () => resolve(undefined);
        this.#hold(this.#waiting, release);
        ended.then(resolve, reject);
      });
    } finally {
      this.#waiting = this.#waiting.filter((other) => other !== release);
    }
  }

  /** Counts the worker's own work as an operation, so that no wait suspends the handler meanwhile. */
  during(work: Promise<void>): Promise<void> {
    this.add(work);
    return work.finally(() => this.delete(work));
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
