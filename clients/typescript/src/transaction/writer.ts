// Chooses how an enqueue or a step in a transaction is written. The test kit has a way of its own.

import type { Added, Staged } from "../items/enqueued.js";
import type { Announcer } from "../private-server/announcer.js";
import type { Signal } from "../runtime/bounds.js";
import type { Http } from "../transport/http.js";
import type { Database } from "./connection.js";
import { stage } from "./outbox.js";
import { type Enqueue, enqueueOnPostgres } from "./postgres.js";
import { refuseUnrelayed, stageAndAnnounce } from "./relay.js";
import type { ClaimedStep, StepRecord } from "./step.js";

export interface Writer {
  toPostgres(database: Database, enqueue: Enqueue, signal: Signal): Promise<(Added | Staged)[]>;
  /** For MySQL and SQLite. It returns a promise only if the driver does. */
  toOutbox(database: Database, enqueue: Enqueue, signal: Signal): Staged[] | Promise<Staged[]>;
}

const USUAL: Writer = {
  toPostgres: enqueueOnPostgres,
  toOutbox: (database, { outbox, queue, items }) => stage(database, outbox, queue, items, Date.now()),
};

/** For a client that knows of no relay. */
function unrelayed(announcer: Announcer): Writer {
  return {
    toPostgres: (...all) => enqueueOnPostgres(...all, () => refuseUnrelayed("postgres")),
    toOutbox: (...all) => stageAndAnnounce(announcer, ...all),
  };
}

export const writers: {
  ofTest?: (url: string) => Writer | undefined;
  stepOfTest?: (http: Http, database: Database, step: ClaimedStep) => Promise<StepRecord> | undefined;
} = {};

export function writerOf(http: Http, announcer: Announcer | undefined): Writer {
  return writers.ofTest?.(http.transport.url()) ?? (announcer ? unrelayed(announcer) : USUAL);
}
