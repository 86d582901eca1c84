// Binds the entries of the ledger's log of signals and timeouts to waits, each to at most one.

import type { Journal } from "../journal.js";
import { ENTRY_PREFIX, short, WAIT_PREFIX } from "../step-names.js";
import type { Place } from "../trail.js";
import { deadlineOf, timeOf } from "./pending.js";

export const UNTIL_PREFIX = `${WAIT_PREFIX}until:`;
const END_PREFIX = `${WAIT_PREFIX}end:`;
const NEXT_PREFIX = `${WAIT_PREFIX}next:`;

export interface SignalWait {
  id: string;
  signal: string;
  isNamed: boolean;
  timeoutMs: number;
  place: Place;
  /** Whether a step had ended when the wait was called. */
  hasPassed: (step: string) => boolean;
}

export interface Entry {
  signal: string;
  payload?: unknown;
  timedOut?: boolean;
}

interface End {
  /** The entry's name. */
  step: string;
  after: string | null;
}

/** It needs a journal that has been loaded. */
export class SignalLog {
  readonly #journal: Journal;
  /** The entries that no wait has taken, oldest first. */
  readonly #free = new Map<string, Entry>();
  /** The signals for which an earlier run has saved a wait's deadline, in short. */
  readonly #declared = new Set<string | undefined>();

  constructor(journal: Journal) {
    this.#journal = journal;
    for (let number = 1; journal.has(ENTRY_PREFIX + number); number++)
      this.#free.set(ENTRY_PREFIX + number, journal.get(ENTRY_PREFIX + number) as Entry);
    for (const name of journal.earlier) {
      if (name.startsWith(END_PREFIX)) this.#free.delete((journal.get(name) as End).step);
      if (name.startsWith(UNTIL_PREFIX)) this.#declared.add(name.slice(UNTIL_PREFIX.length).split(":")[1]);
    }
  }

  /** Whether a client that numbers its waits has left an entry that this run has not come to. */
  get hasNumberedEntry(): boolean {
    return this.#declared.size === 0 && this.#free.size > 0;
  }

  /** Returns the entry that has ended the wait, or else its deadline. */
  async resolve(wait: SignalWait): Promise<Entry | number> {
    const journal = this.#journal;
    const { id, isNamed, place } = wait;
    let end = journal.get(END_PREFIX + id) as End | undefined;
    if (!end) {
      const step = this.#take(wait);
      if (!step) return deadlineOf(await journal.keep(UNTIL_PREFIX + id, timeOf(journal.nowMs() + wait.timeoutMs)));
      end = await journal.keep<End>(END_PREFIX + id, { step, after: isNamed ? null : place.after });
    } else if (!isNamed) {
      this.#checkPlace(wait, end);
    }
    if (!isNamed && !journal.has(NEXT_PREFIX + id)) place.nextNotes.push(NEXT_PREFIX + id);
    return journal.get(end.step) as Entry;
  }

  /** Synchronous, so that a parallel branch cannot take the same entry. */
  #take({ id, signal, isNamed }: SignalWait): string | undefined {
    const entries = [...this.#free].filter(([, entry]) => entry.signal === signal);
    const [oldest] = entries;
    // A client that numbers its waits saves no deadlines, and its entries are in the order of the waits.
    const isNumbered = !isNamed && !this.#declared.has(short(signal));
    // Otherwise a timeout may be that of a wait which has been removed, so a signal goes first.
    let taken = isNumbered ? oldest : entries.find(([, { timedOut }]) => !timedOut);
    if (this.#isOverdue(id)) taken ??= oldest;
    if (taken) this.#free.delete(taken[0]);
    return taken?.[0];
  }

  #isOverdue(id: string): boolean {
    const until = this.#journal.get(UNTIL_PREFIX + id) as string | null | undefined;
    return deadlineOf(until ?? null) <= this.#journal.nowMs();
  }

  /** Stops the job if this unnamed wait cannot be the one that saved `end`. */
  #checkPlace({ id, signal, hasPassed }: SignalWait, { after }: End): void {
    const next = this.#journal.get(NEXT_PREFIX + id) as string | undefined;
    const halt = (change: string) =>
      this.#journal.run.halt(
        "wait-changed",
        `the unnamed wait for the signal "${signal}" took its signal ${change}; ` +
          "restore the order for jobs in flight with patched(), and name the waits",
      );
    if (after !== null && !hasPassed(after)) halt(`after the step "${after}", which no longer comes before it`);
    if (next !== undefined && hasPassed(next)) halt(`before the step "${next}", and now comes after it`);
  }
}
