import { setImmediate } from "../../runtime/timers.js";

// An error takes one turn to reach its caller, who needs another to pass it on or to begin something.
const TURNS = 3;

/** Lets the other branches react to what has just happened. */
export async function passTurns(): Promise<void> {
  for (let turn = 0; turn < TURNS; turn++) await new Promise((resume) => setImmediate(resume));
}

/** The operations that a handler has in progress. Concurrent branches can have several at once. */
export class Branches {
  /** Whether two operations have been in progress at once, neither inside the other. */
  haveOverlapped = false;
  readonly #operations = new Set<Promise<unknown>>();
  readonly #yielding: (() => void)[] = [];
  #waiting: (() => void)[] = [];
  /** The steps that wait for their next try, each with the steps around it. */
  readonly #idle = new Map<string, string[]>();
  readonly #onChange: (() => void)[] = [];
  #openSteps = 0;

  get operations(): ReadonlySet<Promise<unknown>> {
    return this.#operations;
  }

  /** Whether a step is in progress that does not wait for a later try. */
  get hasBusyStep(): boolean {
    return this.#openSteps > this.#idle.size + this.#idleOuterSteps;
  }

  /** `depth` is the number of steps around the operation. */
  add(operation: Promise<unknown>, depth = Infinity): void {
    this.haveOverlapped ||= this.#operations.size > depth;
    this.#operations.add(operation);
  }

  delete(operation: Promise<unknown>): void {
    this.#operations.delete(operation);
    this.#resumeIfQuiet();
  }

  /** Counts an operation as a step, for which the other jobs of a batch wait. */
  countStep(step: Promise<unknown>): void {
    const end = () => {
      this.#openSteps--;
      this.#noteChange();
    };
    this.#openSteps++;
    step.then(end, end);
  }

  /** Resolves when `hasBusyStep` may have become false. */
  stepChanged(): Promise<void> {
    return new Promise((resume) => this.#onChange.push(resume));
  }

  /** While a step waits for its next try, the steps around it do not keep the job running. */
  idle<T>(within: string[], id: string, wait: () => Promise<T>): Promise<T> {
    this.#idle.set(id, within);
    this.#noteChange();
    return wait().finally(() => this.#idle.delete(id));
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

  #noteChange(): void {
    for (const resume of this.#onChange.splice(0)) resume();
  }

  get #idleOuterSteps(): number {
    return new Set([...this.#idle.values()].flat()).size;
  }

  get #isQuiet(): boolean {
    const held = this.#yielding.length + this.#waiting.length;
    return held > 0 && held + this.#idleOuterSteps >= this.#operations.size;
  }

  /** A branch whose operation has just ended gets one turn of the event loop to begin its next. */
  #resumeIfQuiet(): void {
    if (!this.#isQuiet) return;
    setImmediate(() => {
      if (this.#isQuiet) (this.#yielding.shift() ?? this.#waiting.shift())?.();
    });
  }
}
