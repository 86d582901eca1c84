// Joins the waits of a run that are not over into the one outcome that the ledger takes.

import { type Outcome, plain } from "../outcome.js";
import type { Journal } from "./journal.js";

const CHILDREN = "acta.children";
const ANY_SIGNAL = "acta.signals";
const CHILDREN_OR_ANY_SIGNAL = "acta.children.signals";

export const RESERVED_SIGNALS = [CHILDREN, ANY_SIGNAL, CHILDREN_OR_ANY_SIGNAL, "acta.dependencies"];

interface PendingSignal {
  signal: string;
  untilMs: number;
  /** Which of the run's signal waits it is. */
  call: number;
}

/** Deadlines are in epoch milliseconds, and `Infinity` is none. */
export class Pending {
  readonly #journal: Journal;
  /** In the order of their calls. */
  readonly #signals: PendingSignal[] = [];
  #sleepMs = Infinity;
  #awaitsChildren = false;
  #waitsForAny = false;

  constructor(journal: Journal) {
    this.#journal = journal;
  }

  sleep(untilMs: number): Promise<never> {
    this.#sleepMs = Math.min(this.#sleepMs, untilMs);
    return this.#suspend();
  }

  signal(wait: PendingSignal): Promise<never> {
    this.#signals.push(wait);
    this.#signals.sort((one, other) => one.call - other.call);
    return this.#suspend();
  }

  children(): Promise<never> {
    this.#awaitsChildren = true;
    return this.#suspend();
  }

  async #suspend(): Promise<never> {
    if (this.#isMixed) this.#waitsForAny = await this.#journal.waitsForAny();
    return this.#journal.run.suspend(() => this.#outcome());
  }

  /** Whether a wait for one signal would miss something, or would log a timeout at a sleep's deadline. */
  get #isMixed(): boolean {
    const [first] = this.#signals;
    if (!first) return false;
    const hasOthers = this.#awaitsChildren || this.#signals.some(({ signal }) => signal !== first.signal);
    return hasOthers || this.#signals.every(({ untilMs }) => this.#sleepMs < untilMs);
  }

  #outcome(): Outcome {
    const nowMs = this.#journal.nowMs();
    // Only the ledger knows whether the signal has arrived in time.
    const overdue = this.#signals.find(({ untilMs }) => untilMs <= nowMs);
    if (overdue) return waitFor(overdue.signal, overdue.untilMs);

    const earliestMs = Math.min(this.#sleepMs, ...this.#signals.map(({ untilMs }) => untilMs));
    if (this.#isMixed && this.#waitsForAny)
      return waitFor(this.#awaitsChildren ? CHILDREN_OR_ANY_SIGNAL : ANY_SIGNAL, earliestMs);
    const [first] = this.#signals;
    if (first) return waitFor(first.signal, earliestMs);
    if (this.#awaitsChildren) return waitFor(CHILDREN, earliestMs);
    return plain({ outcome: "snooze", until: timeOf(earliestMs) });
  }
}

function waitFor(signal: string, untilMs: number): Outcome {
  return plain({ outcome: "wait", signal, until: timeOf(untilMs) ?? undefined });
}

/** A deadline as it is saved. */
export function timeOf(untilMs: number): string | null {
  return untilMs === Infinity ? null : new Date(untilMs).toISOString();
}

/** The reverse of `timeOf`. */
export function deadlineOf(time: string | null): number {
  return time === null ? Infinity : Date.parse(time);
}
