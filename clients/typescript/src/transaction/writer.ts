// Chooses how an enqueue or a step in a transaction is written. Only the test kit has another way than the usual one.

import type { Signal } from "../bounds.js";
import type { Added, Staged } from "../enqueued.js";
import type { Http } from "../http.js";
import type { Database } from "./connection.js";
import { stage } from "./outbox.js";
import { type Enqueue, enqueueOnPostgres } from "./postgres.js";
import { type ClaimedStep, recordInLedger, type StepRecord } from "./step.js";

/** @internal */
export interface Writer {
  toPostgres(database: Database, enqueue: Enqueue, signal: Signal): Promise<(Added | Staged)[]>;
  /** For MySQL and SQLite. It returns a promise only if the driver does. */
  toOutbox(database: Database, enqueue: Enqueue): Staged[] | Promise<Staged[]>;
}

const USUAL: Writer = {
  toPostgres: enqueueOnPostgres,
  toOutbox: (database, { outbox, queue, items }) => stage(database, outbox, queue, items, Date.now()),
};

/** @internal */
export const writers: {
  ofTest?: (url: string) => Writer | undefined;
  stepOfTest?: (http: Http, database: Database, step: ClaimedStep) => Promise<StepRecord> | undefined;
} = {};

/** @internal */
export function writerOf(http: Http): Writer {
  return writers.ofTest?.(http.channel.url()) ?? USUAL;
}

/** @internal */
export async function stepRecordOf(http: Http, database: Database, step: ClaimedStep): Promise<StepRecord> {
  return writers.stepOfTest?.(http, database, step) ?? recordInLedger(database, step);
}
