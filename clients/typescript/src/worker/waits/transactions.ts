// What has become of the transactions in which a run has called steps.

import type { Wire } from "../../model/wire.js";
import { abortFinished, watchAborts } from "../../transaction/aborts.js";
import type { Database } from "../../transaction/connection.js";
import { isBroken, isCancel, isConflict, isConnectionError } from "../../transaction/faults.js";
import { recordInLedger, type StepRecord } from "../../transaction/step.js";
import { writers } from "../../transaction/writer.js";
import type { Journal } from "./journal.js";

export class Transactions {
  /** The steps whose commit this run must confirm, each with the steps around it and the number of waits before it. */
  readonly #tentative = new Map<string, { within: string[]; waits: number }>();
  /** Those of them that may yet turn out to be rolled back, oldest first. */
  readonly #watched = new Map<string, Wire<"TentativeStep">>();
  /** The transaction in which each step was replayed. */
  readonly #replayed = new Map<string, string>();
  /** The ids that have been taken back, and not used again yet. */
  readonly #undone = new Set<string>();
  /** The ids of all the calls that this run has performed and then found rolled back. */
  readonly #lost = new Set<string>();
  /** One entry for each connection, if the driver shows it. */
  readonly #drivers = new Set<unknown>();
  /** The errors of functions whose connection has outlived them. */
  readonly #survived = new Set<unknown>();
  #hasLostConnection = false;
  #waits = 0;
  #lastCheck = Promise.resolve();

  constructor(private readonly journal: Journal) {}

  /** Returns the same database, and notices from the step's own statements when its connection is lost. */
  watch(database: Database): Database {
    this.#drivers.add(database.driver);
    if (database.dialect !== "postgres") return database;
    watchAborts(database.driver);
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

  async recordOf(name: string, database: Database): Promise<StepRecord> {
    const { attempt, queueWorker } = this.journal.run;
    const { http, queue, robot } = queueWorker.link;
    const step = { queue, id: attempt.id, robot, fence: attempt.fence, name };
    return writers.stepOfTest?.(http, database, step) ?? recordInLedger(database, step);
  }

  /** `transaction` is null if the step is known to be rolled back, and undefined if the ledger cannot find out. */
  expectCommit({ id, within }: { id: string; within: string[] }, transaction: string | null | undefined): void {
    this.#drop(id);
    this.#undone.delete(id);
    this.#tentative.set(id, { within, waits: this.#waits });
    if (transaction === null) this.#lost.add(id);
    if (transaction !== undefined) this.#watched.set(id, { step: id, transaction });
  }

  /** A later run may repeat a transaction that an earlier run has repeated, and must then replay its steps again. */
  async noteReplay(id: string, database: Database): Promise<void> {
    const marked = this.recordOf(id, database).then((record) => record.mark());
    this.#replayed.set(id, await this.journal.whileAsking(marked));
  }

  noteFailure(error: unknown): void {
    if (!this.#hasLostConnection) this.#survived.add(error);
  }

  noteWait(): void {
    this.#waits++;
  }

  /** Whether this call was transactional, and has been rolled back. */
  async isUndone(id: string, database: Database): Promise<boolean> {
    if (!(await this.journal.whileAsking(this.#isRolledBack(id, database)))) return false;
    if (!this.#replayed.delete(id)) {
      this.#undone.add(id);
      this.#lost.add(id);
    }
    this.#drop(id);
    return true;
  }

  /** Whether an earlier call had this id. Only a later run can tell whether the present one is its repeat. */
  hasLostCall(id: string): boolean {
    return this.#lost.has(id);
  }

  wasUndone(id: string): boolean {
    return this.#undone.has(id);
  }

  dropInside(outer: string): void {
    for (const id of this.#inside(outer)) this.#drop(id);
  }

  /**
   * Fails the attempt if the handler begins something new after a step was rolled back. `steps` are the new call and
   * those around it. If one of them is the repeat of such a step, the handler is putting that right.
   */
  async checkRollbacks(steps: string[]): Promise<void> {
    if (this.#watched.size === 0 || steps.some((id) => this.#watched.has(id) || this.#undone.has(id))) return;
    // One at a time, so that a single answer is enough for the branches that begin together after a commit.
    const ask = () => this.#askForRollbacks(steps);
    await this.journal.whileAsking((this.#lastCheck = this.#lastCheck.then(ask, ask)));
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
    const ids = due.map(([id]) => id);
    return this.#confirm(ids, this.journal.lastSaved);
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

  async #askForRollbacks(steps: string[]): Promise<void> {
    const [journal, watched] = [this.journal, this.#watched];
    journal.run.throwIfDecided();
    // Code outside a step learns only that step's outcome, which covers the transactions inside it.
    const isVisible = (id: string) => this.#tentative.get(id)?.within.every((outer) => steps.includes(outer));
    const calls = [...watched.values()].filter(({ step }) => isVisible(step));
    if (calls.length === 0) return;
    await Promise.all([...this.#drivers].map(abortFinished));
    const answer = await journal.ask(() => ({ kind: "rolledBack", calls, last: journal.lastSaved }));
    await this.#failIfUncommitted(answer);
    for (const call of calls)
      if (watched.get(call.step) === call && !answer.open?.includes(call.step)) watched.delete(call.step);
  }

  #drop(id: string): void {
    this.#tentative.delete(id);
    this.#watched.delete(id);
  }

  #inside(outer: string): string[] {
    return [...this.#tentative].filter(([, { within }]) => within.includes(outer)).map(([id]) => id);
  }

  /** Fails the attempt unless these steps have committed. If the handler has gone on to `last` without one, no retry follows. */
  async #confirm(steps: string[], last?: string): Promise<void> {
    if (steps.length === 0) return;
    await this.#failIfUncommitted(await this.journal.ask(() => ({ kind: "committed", steps, last })));
  }

  async #failIfUncommitted({ uncommitted, isFinal }: Wire<"WaitAnswer">): Promise<void> {
    const { run } = this.journal;
    if (!uncommitted) return;
    // The handler may have caught the error of a commit that a cancel has refused.
    await this.journal.confirmLease();
    if (run.attempt.stop === "cancel") this.journal.cancel();
    if (isFinal) run.failForGood("uncommitted", uncommitted);
    run.halt("uncommitted", uncommitted);
  }
}
