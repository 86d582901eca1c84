// The failures of a run's steps. One is saved once the handler acts on it, so that later runs take the same path.

import { causesOf } from "../../model/thrown.js";
import type { Facts } from "../outcome.js";
import { passTurns } from "./branches.js";
import type { Journal } from "./journal.js";
import { describeError, type ErrorClass, rebuildError, type SavedFailure } from "./saved-error.js";
import { isInFailedTry } from "./step-context.js";
import { describeStep, FAILED_PREFIX, UNDONE_PREFIX } from "./step-names.js";
import type { Transactions } from "./transactions.js";

interface FailedCall {
  readonly id: string;
  readonly name: string;
  readonly within: string[];
}

interface Failure extends FailedCall {
  /** The failure of a step inside this one that has caused it. */
  inner?: Failure | undefined;
  isSaved: boolean;
  isSpent: boolean;
}

interface Unsaved {
  value: SavedFailure;
  saving?: Promise<unknown>;
}

export class StepFailures {
  readonly #byError = new Map<unknown, Failure>();
  readonly #unsaved = new Map<Failure, Unsaved>();

  constructor(
    private readonly journal: Journal,
    private readonly transactions: Transactions,
  ) {}

  /** Notes that a step's function has thrown. The error is described now, because the handler may change it. */
  add({ id, name, within }: FailedCall, error: unknown, errors: readonly ErrorClass[], isSpent: boolean): void {
    const failure = { id, name, within, inner: this.#innerCause(id, error), isSaved: false, isSpent };
    this.#byError.set(error, failure);
    this.#unsaved.set(failure, { value: describeError(error, errors) });
  }

  /** The error of a call whose failure is saved. */
  replay({ id, name, within }: FailedCall, errors: readonly ErrorClass[]): unknown {
    const { run } = this.journal;
    const error = rebuildError(this.journal.get(FAILED_PREFIX + id) as SavedFailure, errors, (why) => {
      const message = `the step ${describeStep(name)} has a saved failure with ${why}`;
      // A test or an error tracker may look at the error once the job has its outcome.
      if (!run.attempt.outcome) run.failForGood("unknown-error-class", message, id);
    });
    this.#byError.set(error, { id, name, within, isSaved: true, isSpent: false });
    return error;
  }

  /** Whether the error comes from a saved failure inside this step, which another try would meet again. */
  isSavedInside(id: string, error: unknown): boolean {
    return withInner(this.#innerCause(id, error)).some(({ isSaved }) => isSaved);
  }

  /** The outcome of a step covers the failures inside it. */
  dropInside(id: string): void {
    for (const failure of this.#unsaved.keys()) if (failure.within.includes(id)) this.#unsaved.delete(failure);
  }

  /**
   * Saves the failures that may have led to a new operation inside the steps `within`. Returns false if the operation
   * must not begin, because its branch is left over from a handler or a step that has failed.
   */
  async saveBefore(within: string[], name?: string): Promise<boolean> {
    const { run } = this.journal;
    const isVisible = (failure: Failure) => failure.within.every((id) => within.includes(id));
    let due = [...this.#unsaved.keys()].filter(isVisible);
    if (due.length > 0 && run.branches.haveOverlapped) {
      // The operation may belong to another branch, while the error is on its way out of a `Promise.all`.
      await passTurns();
      if (isInFailedTry(run.attempt)) return false;
      if (run.raised && within.length > 0) due = due.filter((failure) => failure.within.length > 0);
      else if (run.raised && run.hasEnded) return false;
      else if (run.raised) due = due.filter((failure) => failure.name === name);
    }
    for (const failure of due) await this.#save(failure);
    await this.journal.saveNotes();
    return true;
  }

  /** A failure that the handler has thrown on while a wait began is not saved, so the next run repeats its step. */
  async saveBeforeWait(): Promise<void> {
    const { raised } = this.journal.run;
    const uncaught = raised && this.#causeOf(raised.error);
    for (const failure of [...this.#unsaved.keys()]) if (failure !== uncaught) await this.#save(failure);
    await this.journal.saveNotes();
  }

  /** Whether a retry of the job would give a step more tries than it may have. */
  get hasSpentStep(): boolean {
    return [...this.#unsaved].some(([{ isSpent }, { value }]) => isSpent && value.kind === "system");
  }

  /** What the ledger should know about an error that ends the run. */
  factsOf(error: unknown): Facts {
    const failures = withInner(this.#causeOf(error));
    const step = failures.at(-1)?.id;
    if (failures.some(({ isSaved }) => isSaved)) return { step, origin: "saved-step" };
    return failures.some(({ isSpent }) => isSpent) ? { step, final: true } : { step };
  }

  async #save(failure: Failure): Promise<void> {
    const unsaved = this.#unsaved.get(failure);
    if (!unsaved) return;
    const { run } = this.journal;
    try {
      await (unsaved.saving ??= this.#write(failure.id, unsaved.value));
    } catch (error) {
      run.veto(error, { step: failure.id });
      throw error;
    }
    failure.isSaved = true;
    this.journal.lastSaved = failure.id;
    this.#unsaved.delete(failure);
  }

  async #write(id: string, value: SavedFailure): Promise<void> {
    if (this.transactions.hasLostCall(id)) await this.journal.save(UNDONE_PREFIX + id, true);
    await this.journal.save(FAILED_PREFIX + id, value, { isEncrypted: true });
  }

  #causeOf(error: unknown): Failure | undefined {
    return causesOf(error).flatMap((cause) => this.#byError.get(cause) ?? [])[0];
  }

  #innerCause(id: string, error: unknown): Failure | undefined {
    const cause = this.#causeOf(error);
    return cause?.within.includes(id) ? cause : undefined;
  }
}

/** Outermost first. */
function withInner(failure: Failure | undefined): Failure[] {
  return failure ? [failure, ...withInner(failure.inner)] : [];
}
