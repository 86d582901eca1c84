// Gives each transactional step a savepoint, so that one which fails leaves no writes and its transaction can go on.

import { ValidationError } from "../../model/errors.js";
import type { Database } from "../../transaction/connection.js";
import { explain, newSavepoint, NoTransactionError } from "../../transaction/step.js";
import type { Attempt } from "../attempt.js";
import { stepsOf } from "./step-context.js";

interface Step {
  attempt: Attempt;
  id: string;
  name: string;
  /** Identifies its connection. */
  session: unknown;
}

/** The steps of this process that have a savepoint, each with a promise of its end. */
const holders = new Map<Step, Promise<unknown>>();

/** Steps may nest on one connection, but two at once would mix their savepoints. */
export async function withSavepoint<T>(database: Database, step: Step, work: () => Promise<T>): Promise<T> {
  for (const [other, ended] of holders) {
    if (other.session !== step.session || stepsOf(other.attempt).includes(other.id)) continue;
    // This error will end the transaction. Thrown now, it would leave the other function to write outside of it.
    await ended;
    throw new ValidationError(
      `the steps ${JSON.stringify(other.name)} and ${JSON.stringify(step.name)} run at once on one connection; ` +
        "await one after the other, or give each a transaction of its own",
    );
  }
  const result = releaseOrRollBack(database, step.name, work).finally(() => holders.delete(step));
  holders.set(step, Promise.allSettled([result]));
  return result;
}

async function releaseOrRollBack<T>(database: Database, step: string, work: () => Promise<T>): Promise<T> {
  let failure: { error: unknown } | undefined;
  const watched = () =>
    work().catch((error: unknown) => {
      failure = { error };
      throw error;
    });
  try {
    return await nest(database, watched);
  } catch (error) {
    if (failure && error === failure.error) throw error;
    const explained = explain(step, error);
    // After a failed rollback the transaction cannot commit, and the first error says why.
    throw failure && !(explained instanceof NoTransactionError) ? failure.error : explained;
  }
}

async function nest<T>(database: Database, work: () => Promise<T>): Promise<T> {
  const name = newSavepoint();
  const run = async (sql: string) => void (await database.query(sql, []));
  if (database.nest) {
    return database.nest(name, work).catch(async (error: unknown) => {
      // The driver does not say whether it has rolled back, or has found the transaction or the connection gone.
      await run("SELECT 1");
      throw error;
    });
  }
  await run(`SAVEPOINT ${name}`);
  try {
    const value = await work();
    await run(`RELEASE SAVEPOINT ${name}`);
    return value;
  } catch (error) {
    await run(`ROLLBACK TO SAVEPOINT ${name}`);
    await run(`RELEASE SAVEPOINT ${name}`);
    throw error;
  }
}
