// Notes the calls that may have lost a race against something outside Acta, such as the handler's own timer. The sign is
// a call or wait that begins late: while they are open, and not because another has returned.

import { nextTick, performance } from "../../timers.js";
import type { Journal } from "./journal.js";
import { LATE_PREFIX } from "./step-names.js";

/** A call that has not returned to its caller. */
export interface Runner {
  /** The step around it. */
  readonly outer: string | undefined;
  readonly beganAtMs: number;
  /** How often the microtasks had drained when it began. */
  readonly lulls: number;
  /** Set if this run performs the call. */
  id?: string;
}

/** The calls that a late one has found open. */
export interface Lateness {
  atMs: number;
  /** Oldest first. */
  runners: Runner[];
}

export class Races {
  readonly #journal: Journal;
  readonly #runners = new Set<Runner>();
  #lulls = 0;
  #awaitsLull = false;
  /** Whether a step, spawn or wait has returned since the last lull. */
  #hasReturned = false;

  constructor(journal: Journal) {
    this.#journal = journal;
  }

  enter(outer: string | undefined): Runner {
    const runner = { outer, beganAtMs: performance.now(), lulls: this.#lulls };
    this.#runners.add(runner);
    this.#awaitLull();
    return runner;
  }

  leave(runner: Runner): void {
    this.#runners.delete(runner);
  }

  /** Takes the promise that the handler gets from a step, spawn or wait. A patch must not hide a late start. */
  watch<T>(operation: Promise<T>): Promise<T> {
    const noteReturn = () => {
      this.#hasReturned = true;
      this.#awaitLull();
    };
    operation.then(noteReturn, noteReturn);
    return operation;
  }

  /** For a call or wait that begins now, inside the step `outer`. */
  lateness(outer: string | undefined): Lateness {
    const runners = [];
    for (const runner of this.#runners) {
      if (this.#hasReturned || runner.lulls === this.#lulls) break;
      if (runner.outer === outer) runners.push(runner);
    }
    return { atMs: performance.now(), runners };
  }

  /** Makes later runs hold those calls back until they have reached `key`. */
  noteIfLate(key: string, { atMs, runners }: Lateness): void {
    const performed = runners.filter(({ id }) => id !== undefined);
    if (!performed[0]) return;
    const afterMs = Math.ceil(atMs - performed[0].beganAtMs);
    this.#journal.queueNote(LATE_PREFIX + key, { open: performed.map(({ id }) => id), afterMs });
  }

  #awaitLull(): void {
    if (this.#awaitsLull) return;
    this.#awaitsLull = true;
    const noteLull = () => {
      this.#lulls++;
      this.#awaitsLull = this.#hasReturned = false;
    };
    // A tick that a microtask asks for comes after all other microtasks, and before any timer or I/O.
    void Promise.resolve().then(() => nextTick(noteLull));
  }
}
