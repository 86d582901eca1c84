// A file in which all processes of a test record what their transactions have enqueued or saved, and what became of it.

import { randomBytes } from "node:crypto";
import { appendFileSync, readFileSync, statSync } from "node:fs";
import type { ClaimedStep } from "../transaction/step.js";

/** One enqueue or step in a transaction. The Python kit writes the same fields. */
export interface Entry {
  name: string;
  queue: string;
  /** The JSON array for the HTTP API. */
  items: string;
  /** The URL at which another connection sees the commit, if there is one. */
  database: string | null;
  /** On PostgreSQL, the id of the transaction or savepoint. */
  transaction: string | null;
  /** The quoted name of the outbox that has the held rows, if the jobs were meant for one. */
  table: string | null;
  /** The ids that the application was given, if the jobs were meant for a ledger. */
  ids: string[];
  /** For a step, which has no items. Its value is JSON. */
  step?: ClaimedStep & { value: string };
}

type Line = { entry: Entry } | { ended: string; ids: [standIn: string, ledgerId: string][] };

// The part of a job's id that follows the name of its queue.
const ID_SUFFIX = /-item-[a-z\d]+-[a-z\d]+(?![a-z\d]*-item-)/g;
const STAND_IN = "-item-test-";

/**
 * The ledger chooses a job's id only after the commit, but the application needs one at once. It gets a stand-in, which
 * takes the place of the ledger's id in all that the test sends and receives.
 */
export class Journal {
  readonly entries: Entry[] = [];
  readonly pending = new Map<string, Entry>();
  readonly #ledgerIds = new Map<string, string>();
  readonly #standIns = new Map<string, string>();
  #offset = 0;

  constructor(private readonly path: string) {}

  add(entry: Entry): void {
    this.#append({ entry });
  }

  /** Without ids, the jobs were rolled back or refused. */
  end(entry: Entry, ledgerIds: string[]): void {
    const pairs = ledgerIds.map((id, index): [string, string] => [entry.ids[index] ?? "", id]);
    this.#append({ ended: entry.name, ids: pairs.filter(([given]) => given.includes(STAND_IN)) });
  }

  /** Reads what any process has appended. */
  refresh(): void {
    if ((statSync(this.path, { throwIfNoEntry: false })?.size ?? 0) <= this.#offset) return;
    const unread = readFileSync(this.path).subarray(this.#offset);
    const complete = unread.subarray(0, unread.lastIndexOf("\n") + 1);
    this.#offset += complete.length;
    for (const line of complete.toString().split("\n").slice(0, -1)) this.#apply(JSON.parse(line) as Line);
  }

  withLedgerIds(text: string): string {
    return replace(text, this.#ledgerIds);
  }

  withStandIns(text: string): string {
    return replace(text, this.#standIns);
  }

  #append(line: Line): void {
    appendFileSync(this.path, `${JSON.stringify(line)}\n`);
    this.refresh();
  }

  #apply(line: Line): void {
    if ("entry" in line) {
      this.entries.push(line.entry);
      this.pending.set(line.entry.name, line.entry);
      return;
    }
    this.pending.delete(line.ended);
    for (const pair of line.ids) {
      const [standIn, ledgerId] = [suffixOf(pair[0]), suffixOf(pair[1])];
      this.#ledgerIds.getOrInsert(standIn, ledgerId);
      this.#standIns.getOrInsert(ledgerId, standIn);
    }
  }
}

export function newStandIn(queue: string): string {
  return queue.slice(queue.indexOf("/") + 1) + STAND_IN + randomBytes(8).toString("hex");
}

function suffixOf(id: string): string {
  return id.slice(id.lastIndexOf("-item-"));
}

function replace(text: string, suffixes: Map<string, string>): string {
  return suffixes.size === 0 ? text : text.replace(ID_SUFFIX, (found) => suffixes.get(found) ?? found);
}
