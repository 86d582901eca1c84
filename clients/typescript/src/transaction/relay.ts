// Makes sure that something relays what a client with a private server writes to an outbox.

import { existsSync } from "node:fs";
import type { Staged } from "../items/enqueued.js";
import { ActaError, ValidationError } from "../model/errors.js";
import type { Announcer } from "../private-server/announcer.js";
import type { Signal } from "../runtime/bounds.js";
import { andThen, type Database, type Dialect, orCatch } from "./connection.js";
import { stage, USUAL_TABLE } from "./outbox.js";
import type { Enqueue } from "./postgres.js";

const ELSEWHERE = "elsewhere";
const SOURCE = /^(?:(?:postgres(?:ql)?|mysql|mariadb)(?:\+\w+)?:\/\/|sqlite(?:\+\w+)?:)./;
const EXAMPLES = {
  postgres: "postgres://USER@HOST/DATABASE",
  mysql: "mysql://USER@HOST/DATABASE",
  sqlite: "sqlite:FILE",
};
// A SELECT would begin a read, and the insert would then fail at once if a relay had written in between.
const FILES = "PRAGMA database_list";

// Asking doubles the time of an enqueue. A connection's main file never changes, unlike an attached one.
const mainFiles = new WeakMap<object, string>();

/** Returns the URL, unless the option has none. No message quotes it, because it may hold a password. */
export function checkRelay(relay: unknown): string | undefined {
  if (relay === undefined || relay === ELSEWHERE) return undefined;
  if (typeof relay === "string" && SOURCE.test(relay)) return relay;
  throw new ValidationError(
    "relay (or ACTA_RELAY) must be the URL of the database that has the outbox, " +
      `which starts with postgres://, mysql:// or sqlite:, or else "${ELSEWHERE}"`,
  );
}

export function refuseSharedRelay(): never {
  throw new ValidationError(
    "relay (or ACTA_RELAY) can name a database only if the client's url is a database too; " +
      "remove it, and give that URL to `orchestrator serve --outbox`",
  );
}

export function refuseUnrelayed(dialect: Dialect): never {
  const why = dialect === "sqlite" ? ", because the connection does not tell its file" : "";
  const advice = dialect === "sqlite" ? " A query function tells it by returning the rows of a PRAGMA." : "";
  throw new ActaError(
    `nothing would relay this job from the outbox to the ledger${why}. ` +
      `Add relay: "${EXAMPLES[dialect]}" to the options of new Client(), also in the workers, or set ACTA_RELAY. ` +
      `If \`orchestrator serve --outbox\` or \`orchestrator outbox relay\` does it, add relay: "${ELSEWHERE}".${advice}`,
  );
}

/** For a client without the option `relay`. It returns a promise only if the driver does. */
export function stageAndAnnounce(
  announcer: Announcer,
  database: Database,
  { outbox, queue, items }: Enqueue,
  signal: Signal,
): Staged[] | Promise<Staged[]> {
  if (database.dialect !== "sqlite") refuseUnrelayed(database.dialect);
  announcer.throwIfRefused();
  const [table, schema = "main"] = (outbox ?? USUAL_TABLE).split(".").reverse() as [string, string?];
  const driver = schema === "main" && typeof database.driver === "object" ? database.driver : null;
  return andThen((driver && mainFiles.get(driver)) ?? fileOf(database, schema), (path) => {
    if (!path) refuseUnrelayed("sqlite");
    if (driver) mainFiles.set(driver, path);
    // After a timeout the caller may have ended the transaction, and the statement would run outside it.
    signal.throwIfAborted();
    return andThen(stage(database, outbox, queue, items, Date.now()), (staged) => {
      announcer.announce(path, table);
      return staged;
    });
  });
}

/** A query function that only runs statements may throw at this one, or return no rows. */
export function fileOf(database: Database, schema: string): string | undefined | Promise<string | undefined> {
  const select = () => (database.select ? database.select(FILES, []) : database.query(FILES, []));
  const find = () => andThen(select(), (rows) => fileIn(rows, schema));
  return orCatch(find, () => undefined);
}

/** A row is an object or an array. The file of a remote database is of no use. */
function fileIn(result: unknown, schema: string): string | undefined {
  const rows: unknown = Array.isArray(result) ? result : (result as { rows?: unknown } | undefined)?.rows;
  const cells = Array.isArray(rows) ? rows.map((row) => Object.values(Object(row) as Record<string, unknown>)) : [];
  const [, , file] = cells.find(([, name]) => name === schema) ?? [];
  return typeof file === "string" && existsSync(file) ? file : undefined;
}
