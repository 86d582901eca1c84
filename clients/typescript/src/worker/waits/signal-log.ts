// Binds the entries of the ledger's log of signals and timeouts to waits, each to at most one.

import type { Journal } from "./journal.js";
import { deadlineOf, timeOf } from "./pending.js";
import type { Place } from "./run-progress.js";
import { ENTRY_PREFIX, short, WAIT_PREFIX } from "./step-names.js";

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
  /** The ledger's log, oldest first. */
  readonly #entries = new Map<string, Entry>();
  /** The names of the entries that a wait has taken. */
  readonly #taken = new Set<string>();
  /** The ids of the waits that have a deadline, or have taken an entry. These sets are ahead of the saved steps. */
  readonly #declared = new Set<string>();
  readonly #ended = new Set<string>();

  constructor(journal: Journal) {
    this.#journal = journal;
    for (let number = 1; journal.has(ENTRY_PREFIX + number); number++)
      this.#entries.set(ENTRY_PREFIX + number, journal.get(ENTRY_PREFIX + number) as Entry);
    for (const name of journal.earlier) {
      if (name.startsWith(END_PREFIX)) this.#bind(name.slice(END_PREFIX.length), (journal.get(name) as End).step);
      if (name.startsWith(UNTIL_PREFIX)) this.#declared.add(name.slice(UNTIL_PREFIX.length));
    }
  }

  /** Whether a client that numbers its waits has left an entry that this run has not come to. */
  get hasNumberedEntry(): boolean {
    return this.#declared.size === 0 && this.#taken.size < this.#entries.size;
  }

  /** Returns the entry that has ended the wait, or else its deadline. */
  async resolve(wait: SignalWait): Promise<Entry | number> {
    const journal = this.#journal;
    const { id, isNamed, place } = wait;
    let end = journal.get(END_PREFIX + id) as End | undefined;
    if (!end) {
      const step = this.#choose(wait);
      if (!step) {
        this.#declared.add(id);
        return deadlineOf(await journal.keep(UNTIL_PREFIX + id, timeOf(journal.nowMs() + wait.timeoutMs)));
      }
      this.#bind(id, step);
      end = await journal.keep<End>(END_PREFIX + id, { step, after: isNamed ? null : place.after });
    } else if (!isNamed) {
      this.#checkPlace(wait, end);
    }
    if (!isNamed && !journal.has(NEXT_PREFIX + id)) place.nextNotes.push(NEXT_PREFIX + id);
    return journal.get(end.step) as Entry;
  }

  /** Comes before any await, so that a parallel branch cannot take the same entry. */
  #bind(id: string, step: string): void {
    this.#ended.add(id);
    this.#taken.add(step);
  }

  /** The name of the entry that ends the wait, if there is one. */
  #choose(wait: SignalWait): string | undefined {
    const steps = [...this.#entries].filter(([, { signal }]) => signal === wait.signal).map(([step]) => step);
    const free = steps.filter((step) => !this.#taken.has(step));
    const hasPayload = (step: string) => !this.#entries.get(step)?.timedOut;
    // Older timeouts may be those of waits that have been removed.
    if (this.#declared.has(wait.id))
      return free.find(hasPayload) ?? (this.#isOverdue(wait.id) ? free.at(-1) : undefined);
    if (!this.#mayHaveTimedOutUndeclared(wait)) return free.find(hasPayload);
    // A timeout from before an entry that has been taken belongs to an earlier wait.
    const later = steps.slice(steps.findLastIndex((step) => this.#taken.has(step)) + 1);
    return free.find((step) => hasPayload(step) || later.includes(step));
  }

  /** A client that saves no deadlines may have begun the wait, unless a declared wait can explain a timeout. */
  #mayHaveTimedOutUndeclared({ signal, isNamed, timeoutMs }: SignalWait): boolean {
    if (isNamed || timeoutMs === Infinity) return false;
    return [...this.#declared].every((id) => this.#ended.has(id) || id.split(":")[1] !== short(signal));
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
