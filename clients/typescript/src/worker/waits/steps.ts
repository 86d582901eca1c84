// The steps of one run. A plain step is saved by a request, and a transactional one in the application's transaction.

import { ApiError, CancelledError, LeaseLostError, Suspension } from "../../model/errors.js";
import { decode } from "../../model/json.js";
import { formatMoment } from "../../model/time.js";
import type { Database } from "../../transaction/connection.js";
import { isConflict } from "../../transaction/faults.js";
import { NoTransactionError } from "../../transaction/step.js";
import { CallError, type Calls, type StepCall } from "./calls.js";
import type { Journal } from "./journal.js";
import { withSavepoint } from "./savepoints.js";
import { traceStep } from "./spans.js";
import { describeStep, UNDONE_PREFIX } from "./step-names.js";
import type { Transactions } from "./transactions.js";
import type { Policy, Tries, Work } from "./tries.js";

const describeEarlyEnd = (name: string) =>
  `the transaction ended before the step ${describeStep(name)} did, so the step is not saved, but its writes may ` +
  "have been applied; commit or roll back only after the step has ended, and never inside its function";

export class Steps {
  constructor(
    private readonly journal: Journal,
    private readonly calls: Calls,
    private readonly tries: Tries,
    private readonly transactions: Transactions,
  ) {}

  /** Calls `work` and saves its value, unless this call has a saved outcome. */
  plain(name: string, work: Work, policy: Policy): Promise<unknown> {
    const { journal } = this;
    const tryOnce = async (call: StepCall) => {
      if (policy.limit) await this.tries.takeUnits(call, policy, false);
      const startedAt = formatMoment(0, journal.nowMs());
      return await this.#callAndSave(
        call,
        () => this.tries.call(call, work, policy, false),
        async (stored) => {
          const headers = { "acta-period": `${startedAt}/${formatMoment(0, journal.nowMs())}` };
          // Once this step is saved, no later run would repeat a step inside it that was rolled back.
          await this.transactions.confirmInside(call.id);
          await journal.write(call.id, stored, { headers });
        },
      );
    };
    const perform = (call: StepCall) => this.tries.repeat(call, policy, () => tryOnce(call));
    return this.calls.make(name, { errors: policy.errors, perform });
  }

  /** The same, in the open transaction of `given`. */
  transactional(name: string, work: Work, policy: Policy, given: Database): Promise<unknown> {
    const { transactions } = this;
    const database = transactions.watch(given);
    const isFutile = (error: unknown) => transactions.originOf(error) !== undefined;
    return this.calls.make(name, {
      errors: policy.errors,
      // A query function may stand for any driver.
      mayBeDetached: given.driver === undefined,
      isUndone: ({ id }) => transactions.isUndone(id, database),
      onReplay: ({ id }) => transactions.noteReplay(id, database),
      perform: (call) => this.tries.repeat(call, policy, () => this.#tryIn(database, call, work, policy), isFutile),
    });
  }

  async #tryIn(database: Database, call: StepCall, work: Work, policy: Policy): Promise<unknown> {
    const { journal, transactions } = this;
    const { run } = journal;
    const record = await transactions.recordOf(call.id, database);
    let hasRun = false;
    const watched = () => {
      hasRun = true;
      return this.tries.call(call, work, policy, true);
    };
    let transaction: string | undefined;
    const save = async (json: string) => {
      await run.emitter?.flush();
      transaction = await record.save(json);
      if (transactions.hasLostCall(call.id)) await record.saveNote(UNDONE_PREFIX + call.id);
    };
    const refused = (error: unknown): never => {
      if (error instanceof LeaseLostError) journal.lose(error);
      if (error instanceof CancelledError) journal.cancel();
      if (error instanceof ApiError) journal.abandon(call.id, error);
      throw error;
    };
    const replayOrCall = async () => {
      const saved = await record.begin().catch(refused);
      if (saved === undefined) return this.#callAndSave(call, watched, (stored) => save(stored).catch(refused), true);
      // The previous call had not committed when this one took its id, so it belongs to another branch.
      if (transactions.wasUndone(call.id)) this.calls.failWithClash(call.name);
      // An earlier try of a step around this one has saved it.
      await transactions.noteReplay(call.id, database);
      return journal.decrypt(call.id, decode(saved));
    };
    try {
      // A step that is saved already is replayed, which takes no units.
      if (policy.limit && !(await record.exists().catch(refused))) await this.tries.takeUnits(call, policy, true);
      const step = { attempt: run.attempt, id: call.id, name: call.name, session: await record.session() };
      const value = await withSavepoint(database, step, replayOrCall);
      transactions.expectCommit(call, transaction);
      return value;
    } catch (error) {
      if (error instanceof CallError) transactions.noteFailure(error.error);
      if (error instanceof NoTransactionError) {
        if (hasRun) run.forbidRetry("transaction-ended", describeEarlyEnd(call.name));
        run.halt("uncommitted", error.message);
      }
      if (!isConflict(error)) throw error;
      // As after a commit that has failed, the handler may repeat its transaction.
      transactions.expectCommit(call, null);
      journal.lastSaved = call.id;
      throw new CallError(error, "void");
    }
  }

  /** Makes one try, and gives `write` its value in the form that the ledger stores. */
  #callAndSave(
    { id, name }: StepCall,
    tryOnce: () => Promise<unknown>,
    write: (stored: string) => Promise<void>,
    isTentative = false,
  ): Promise<unknown> {
    const { journal } = this;
    let failure: CallError | undefined;
    const traced = traceStep(name, async () => {
      const value = await tryOnce().catch((error: unknown) => {
        // The handler learns that this step has failed, so it does not rely on the transactions inside it.
        this.transactions.dropInside(id);
        if (!journal.run.isInterrupted && !(error instanceof Suspension)) failure = new CallError(error);
        throw error;
      });
      await journal.saveNotes();
      return journal.save(id, value, { isEncrypted: true, write, isTentative });
    });
    return traced.catch((error: unknown) => {
      throw failure ?? error;
    });
  }
}
