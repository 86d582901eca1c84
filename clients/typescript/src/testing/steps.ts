// What a step with a connection does during a test: it is saved in the test's ledger once its transaction commits.
// A real ledger in the connection's database gets nothing.

import { CancelledError } from "../model/errors.js";
import { encode } from "../model/json.js";
import type { Wire } from "../model/wire.js";
import { type Database, refusalOf } from "../transaction/connection.js";
import { queryOn } from "../transaction/postgres.js";
import {
  type ClaimedStep,
  marksOn,
  newSavepoint,
  recordInLedger,
  refusal,
  type StepRecord,
} from "../transaction/step.js";
import { get, type Http } from "../transport/http.js";
import { asSqlite } from "./databases.js";
import type { TestLedger } from "./ledger.js";
import { holdStep, isHeld, isTheTestsDatabase, newEntry, observable, transactionOf } from "./staging.js";

const ABORTED_TRANSACTION = "25P02";

export async function recordInTest(
  ledger: TestLedger,
  http: Http,
  database: Database,
  step: ClaimedStep,
): Promise<StepRecord> {
  const { outbox } = http;
  const [isPostgres, query] = [database.dialect === "postgres", queryOn(database)];
  if (isPostgres && (await isTheTestsDatabase(ledger, query))) return recordInLedger(database, step);
  const sqlite = asSqlite(database);
  // SQLite's savepoint would begin a transaction.
  if (sqlite?.inTransaction === false) throw refusal(step.name, "25P01");
  const url = sqlite?.memory ? undefined : await observable(ledger, database);
  const watch = watchTransaction(database, step.name);
  const marksInOutbox = {
    session: () => Promise.resolve(database.driver ?? database),
    async mark() {
      const entry = newEntry({ queue: step.queue, items: [] }, url);
      await holdStep(ledger, database, entry, outbox, { isDelivered: false });
      return entry.name;
    },
    hasAborted: async (mark: string) => !(await isHeld(database, mark, outbox)),
  };
  return {
    ...(isPostgres ? marksOn(database) : marksInOutbox),
    exists: async () => (await savedValue(ledger, database, step, outbox)) !== undefined,
    async begin() {
      // MySQL takes a savepoint outside a transaction, and forgets it at once.
      await watch.start();
      await watch.confirm("25P01");
      const saved = await savedValue(ledger, database, step, outbox);
      if (saved !== undefined) return saved;
      await refuseIfCancelled(ledger, step);
      await watch.start();
      return undefined;
    },
    async save(value) {
      await watch.confirm("ACTA4");
      await refuseIfCancelled(ledger, step);
      const entry = { ...newEntry({ queue: step.queue, items: [] }, url), step: { ...step, value } };
      if (isPostgres) ledger.journal.add({ ...entry, transaction: await transactionOf(query) });
      else await holdStep(ledger, database, entry, outbox);
      return undefined;
    },
    async saveNote(name) {
      const note = await recordInTest(ledger, http, database, { ...step, name });
      if ((await note.begin()) === undefined) await note.save("true");
    },
  };
}

/** Tells whether one transaction has stayed open, which in production the ledger's SQL functions do. */
function watchTransaction(database: Database, step: string) {
  // Steps can nest, and MySQL keeps only one savepoint of a name.
  const savepoint = `SAVEPOINT ${newSavepoint()}`;
  return {
    start: () => database.query(savepoint, []),
    /** Otherwise it throws the error of this SQLSTATE. */
    confirm: (state: string) =>
      Promise.try(() => database.query(`RELEASE ${savepoint}`, [])).catch((error: unknown) => {
        throw refusalOf(error)?.state === ABORTED_TRANSACTION ? error : refusal(step, state, error);
      }),
  };
}

async function refuseIfCancelled({ http, journal }: TestLedger, { id }: ClaimedStep): Promise<void> {
  const { cancelRequested } = await http.call<Wire<"Item">>(get(`/jobs/${journal.withLedgerIds(id)}`), {});
  if (cancelRequested) throw new CancelledError(`${id} was cancelled`);
}

/** The value that this claim has saved under the step's name, unless that was rolled back. */
async function savedValue(
  ledger: TestLedger,
  database: Database,
  step: ClaimedStep,
  outbox?: string,
): Promise<string | undefined> {
  const { journal, http } = ledger;
  const isSame = ({ step: other }: { step?: ClaimedStep }) =>
    other?.id === step.id && other.fence === step.fence && other.name === step.name;
  await ledger.deliver();
  if (!journal.entries.some(isSame)) return undefined;
  // Only PostgreSQL tells another connection whether a transaction is open or was rolled back.
  for (const { name, step: open } of [...journal.pending.values()].filter(isSame))
    if (database.dialect === "postgres" || (await isHeld(database, name, outbox))) return open?.value;
  const { items } = await http.call<Wire<"Steps">>(get(`/jobs/${journal.withLedgerIds(step.id)}/steps`), {});
  const saved = items.find(({ name }) => name === step.name);
  return saved && journal.withStandIns(encode("the step", saved.value));
}
