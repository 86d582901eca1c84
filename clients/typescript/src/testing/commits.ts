// Asks an application's database what has become of the transactions in which it has enqueued.

import { messageOf } from "../model/thrown.js";
import { query, type Sqlite } from "./databases.js";
import type { Entry } from "./journal.js";

type Fate = "committed" | "aborted" | "in progress";

interface Group {
  url: string;
  table: string | null;
  entries: Entry[];
}

export class Commits {
  /** Why a database could not be asked about an entry. */
  readonly obstacles = new Map<string, string>();
  readonly #inMemory = new Map<string, Sqlite>();

  /** No other connection will see this entry. It has committed if it is there once no transaction is open. */
  watch(name: string, database: Sqlite): void {
    this.#inMemory.set(name, database);
  }

  async fates(entries: Entry[]): Promise<Map<string, Fate>> {
    const fates = new Map<string, Fate>();
    const ask = async (asked: Entry[], question: () => Promise<[string, Fate][]> | [string, Fate][]) => {
      try {
        for (const [name, fate] of await question()) fates.set(name, fate);
      } catch (error) {
        // The test may have locked, closed or dropped the database.
        for (const { name } of asked) this.obstacles.set(name, messageOf(error));
      }
    };
    for (const entry of entries) {
      const database = this.#inMemory.get(entry.name);
      if (database && !database.inTransaction) await ask([entry], () => askMemory(database, entry));
    }
    for (const group of groupsOf(entries, (entry) => (entry.transaction ? null : entry.table)))
      await ask(group.entries, () => (group.table ? askOutbox(group) : askPostgres(group)));
    return fates;
  }
}

/** No relay delivers such a row, so one that cannot be removed does no harm. */
export async function removeHeldRows(all: Entry[]): Promise<void> {
  for (const { url, table, entries } of groupsOf(all, (entry) => entry.table)) {
    if (!table) continue;
    // MySQL's DELETE would wait for a row whose transaction is still open.
    await query(url, `SELECT id FROM ${table} WHERE message IN (${listed(entries.map(({ name }) => name))})`)
      .then((ids) => (ids.length > 0 ? query(url, `DELETE FROM ${table} WHERE id IN (${ids.join()})`) : undefined))
      .catch(() => undefined);
  }
}

function groupsOf(all: Entry[], tableOf: (entry: Entry) => string | null): Iterable<Group> {
  const groups = new Map<string, Group>();
  for (const entry of all) {
    const [url, table] = [entry.database, tableOf(entry)];
    if (url) groups.getOrInsert(`${table} ${url}`, { url, table, entries: [] }).entries.push(entry);
  }
  return groups.values();
}

function askMemory(database: Sqlite, { name, table }: Entry): [string, Fate][] {
  const rows = database.prepare(`SELECT 1 FROM ${table} WHERE message = '${name}'`).all();
  return [[name, rows.length > 0 ? "committed" : "aborted"]];
}

async function askPostgres({ url, entries }: Group): Promise<[string, Fate][]> {
  // If the latest has committed, so has an earlier entry of its transaction, which keeps the jobs in order.
  const latestFirst = entries.toReversed();
  const ids = listed(latestFirst.map(({ transaction }) => transaction));
  const statuses = await query(url, `SELECT pg_xact_status(id::xid8) FROM unnest(ARRAY[${ids}]) id`);
  return latestFirst.map(({ name }, index) => [name, statuses[index] as Fate]);
}

/** A row that was rolled back looks the same as one that has not committed yet. */
async function askOutbox({ url, table, entries }: Group): Promise<[string, Fate][]> {
  const names = listed(entries.map(({ name }) => name));
  const found = await query(url, `SELECT DISTINCT message FROM ${table} WHERE message IN (${names})`);
  return found.map((name) => [String(name), "committed"]);
}

function listed(values: (string | null)[]): string {
  return values.map((value) => `'${value}'`).join(", ");
}
