// What has become of the transactions in which a run has called steps.

import type { Database } from "../../transaction/connection.js";
import { isBroken, isCancel, isConflict, isConnectionError } from "../../transaction/faults.js";
import type { StepRecord } from "../../transaction/step.js";
import { stepRecordOf } from "../../transaction/writer.js";
import type { Journal } from "./journal.js";
import { UNDONE_PREFIX } from "./step-names.js";

export class Transactions {
  readonly #journal: Journal;
  /** The steps whose commit this run must confirm, each with the steps around it and the number of waits before it. */
  readonly #tentative = new Map<string, { within: string[]; waits: number }>();
  /** The transaction in which each step was replayed. */
  readonly #replayed = new Map<string, string>();
  readonly #undone = new Set<string>();
  /** One entry for each connection, if the driver shows it. */
  readonly #drivers = new Set<unknown>();
  /** The errors of functions whose connection has outlived them. */
  readonly #survived = new Set<unknown>();
  #hasLostConnection = false;
  #waits = 0;

  constructor(journal: Journal) {
    this.#journal = journal;
  }

  /** Returns the same database, and notices from the step's own statements when its connection is lost. */
  watch(database: Database): Database {
    this.#drivers.add(database.driver);
    if (database.dialect !== "postgres") return database;
    let hasAnswered = false;
    const query: Database["query"] = async (sql, parameters) => {
      try {
        const result = await database.query(sql, parameters);
        hasAnswered = true;
        return result;
      } catch (error) {
        this.#hasLostConnection ||= isConnectionError(error, { isOwn: true, hasAnswered });
        throw error;
      }
    };
    return { ...database, query };
  }

  recordOf(name: string, database: Database): Promise<StepRecord> {
    const { attempt, queueWorker } = this.#journal.run;
    const { http, queue, robot } = queueWorker.link;
    return stepRecordOf(http, database, { queue, id: attempt.id, robot, fence: attempt.fence, name });
  }

  expectCommit({ id, within }: { id: string; within: string[] }): void {
    this.#undone.delete(id);
    this.#tentative.set(id, { within, waits: this.#waits });
  }

  /** A later run may repeat a transaction that an earlier run has repeated, and must then replay its steps again. */
  async noteReplay(id: string, database: Database): Promise<void> {
    const marked = this.recordOf(id, database).then((record) => record.mark());
    this.#replayed.set(id, await this.#journal.whileAsking(marked));
  }

  noteFailure(error: unknown): void {
    if (!this.#hasLostConnection) this.#survived.add(error);
  }

  noteWait(): void {
    this.#waits++;
  }

  /** Whether this call was transactional, and has been rolled back. */
  async isUndone(id: string, database: Database): Promise<boolean> {
    if (!(await this.#journal.whileAsking(this.#isRolledBack(id, database)))) return false;
    if (!this.#replayed.delete(id)) {
      this.#undone.add(id);
      this.noteUndone(id);
    }
    this.#tentative.delete(id);
    return true;
  }

  /** Only a later run can tell whether the handler repeats this call, or goes on to another of the same name. */
  noteUndone(id: string): void {
    this.#journal.queueNote(UNDONE_PREFIX + id);
  }

  wasUndone(id: string): boolean {
    return this.#undone.has(id);
  }

  dropInside(outer: string): void {
    for (const id of this.#inside(outer)) this.#tentative.delete(id);
  }

  confirmInside(outer: string): Promise<void> {
    return this.#confirm(this.#inside(outer));
  }

  /**
   * A step that has ended after a wait was called is in a parallel branch, whose commit may be under way. If that comes
   * too late it fails, and the next run repeats the step.
   */
  confirmBefore(outcome: "succeeded" | "wait"): Promise<void> {
    const due = [...this.#tentative].filter(([, { waits }]) => outcome !== "wait" || waits < this.#waits);
    return this.#confirm(
      due.map(([id]) => id),
      this.#journal.lastSaved,
    );
  }

  /** Whether the error is that of a commit which the ledger has refused, because the job is being cancelled. */
  isCancel(error: unknown): boolean {
    return this.#drivers.size > 0 && isCancel(error);
  }

  /** Set if the database is to blame for the error. The connection of a step is one to the ledger's database. */
  originOf(error: unknown): "conflict" | "ledger" | undefined {
    if (this.#drivers.size === 0) return undefined;
    if (isConflict(error)) return "conflict";
    if (this.#hasLostConnection || [...this.#drivers].some(isBroken)) return "ledger";
    return isConnectionError(error) && !this.#survived.has(error) ? "ledger" : undefined;
  }

  async #isRolledBack(id: string, database: Database): Promise<boolean> {
    const mark = this.#replayed.get(id);
    if (mark === undefined && !this.#tentative.has(id)) return false;
    const record = await this.recordOf(id, database);
    return mark === undefined ? !(await record.exists()) : record.hasAborted(mark);
  }

  #inside(outer: string): string[] {
    return [...this.#tentative].filter(([, { within }]) => within.includes(outer)).map(([id]) => id);
  }

  /** Fails the attempt unless these steps have committed. If the handler has gone on to `last` without one, no retry follows. */
  async #confirm(steps: string[], last?: string): Promise<void> {
    if (steps.length === 0) return;
    const { run } = this.#journal;
    const { uncommitted, isFinal } = await this.#journal.ask(() => ({ kind: "committed", steps, last }));
    if (!uncommitted) return;
    // The handler may have caught the error of a commit that a cancel has refused.
    await this.#journal.confirmLease();
    if (run.attempt.stop === "cancel") this.#journal.cancel();
    if (isFinal) run.failForGood("uncommitted", uncommitted);
    run.halt("uncommitted", uncommitted);
  }
}
