// A test's ledger, as each process of the test sees it. It takes the jobs and steps whose transactions have committed.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ActaError, ApiError, LeaseLostError } from "../model/errors.js";
import { decode, encode, withMember } from "../model/json.js";
import type { Wire } from "../model/wire.js";
import { withJobId } from "../producing/lookup.js";
import { shared } from "../runtime/copies.js";
import { clearInterval, performance, setInterval } from "../runtime/timers.js";
import { get, Http } from "../transport/http.js";
import { HttpTransport } from "../transport/http-transport.js";
import { Commits, removeHeldRows } from "./commits.js";
import { type Entry, Journal } from "./journal.js";

export const OTHER_SERVERS = ["refuse", "allow"] as const;
type OtherServers = (typeof OTHER_SERVERS)[number];

/** What `ACTA_TEST_LEDGERS` tells child processes, in either language, about each running test server. */
interface Listed {
  url: string;
  folder: string;
  /** Whether it also takes the transactions of clients that are not its own. */
  isExclusive: boolean;
  /** The developer's own server or database, to which no client may write meanwhile. */
  realUrl?: string | undefined;
  /** The option of `startServer`. */
  otherServers?: OtherServers | undefined;
}

/** They are kept in a file, because a URL may have a password. */
export interface Settings {
  /** The PostgreSQL database that holds this ledger. */
  ledgerDatabase?: string | undefined;
  /** The option `database` of `startServer`. */
  applicationDatabase?: string | undefined;
  /** Whether the test has given the server an outbox to relay. */
  hasRelay?: boolean | undefined;
}

const POLL_MS = 50;
const TIMEOUT_MS = 130_000;
const SILENT = { warn: () => undefined };

export class TestLedger {
  readonly http: Http;
  readonly journal: Journal;
  readonly commits = new Commits();
  /** `Date` may be faked. */
  readonly startedAtMs = Math.floor(performance.timeOrigin + performance.now());
  /** Whether rows have gone to an outbox that the kit cannot read. */
  hasUnreadRows = false;
  #turn: Promise<unknown> = Promise.resolve();
  #poller: NodeJS.Timeout | undefined;

  constructor(readonly listed: Listed) {
    this.http = new Http(new HttpTransport({ url: listed.url, token: "" }), TIMEOUT_MS, SILENT);
    this.journal = new Journal(join(listed.folder, "transactions"));
  }

  /** In the process that owns the server. A timer delivers for those who are waiting on the server. */
  static open(listed: Omit<Listed, "folder">, settings: Settings): TestLedger {
    const ledger = new TestLedger({ ...listed, folder: mkdtempSync(join(tmpdir(), "acta-test-")) });
    writeFileSync(join(ledger.listed.folder, "settings"), JSON.stringify(settings));
    let isPolling = false;
    const poll = async () => {
      isPolling = true;
      // The test's next request meets the same error.
      const delivered = await ledger.deliver({ keepsRefused: true }).catch(() => []);
      if (settings.hasRelay) await removeHeldRows(delivered);
      isPolling = false;
    };
    ledger.#poller = setInterval(() => void (isPolling || poll()), POLL_MS).unref();
    running.push(ledger);
    publish();
    return ledger;
  }

  get settings(): Settings {
    return JSON.parse(readFileSync(join(this.listed.folder, "settings"), "utf8")) as Settings;
  }

  get hasPending(): boolean {
    this.journal.refresh();
    return this.journal.pending.size > 0;
  }

  async close(): Promise<void> {
    clearInterval(this.#poller);
    if (running.includes(this)) running.splice(running.indexOf(this), 1);
    publish();
    await this.#turn;
    this.journal.refresh();
    await removeHeldRows(this.journal.entries.splice(0));
    this.http.transport.close();
    this.removeFolder();
  }

  removeFolder(): void {
    rmSync(this.listed.folder, { recursive: true, force: true, maxRetries: 5 });
  }

  /** Adds the jobs and steps that have committed, in the order in which they were written. */
  deliver({ keepsRefused = false } = {}): Promise<Entry[]> {
    const delivery = this.#turn.then(async () => {
      if (!this.hasPending) return [];
      const entries = [...this.journal.pending.values()];
      const fates = await this.commits.fates(entries);
      for (const entry of entries) {
        if (fates.get(entry.name) === "aborted") this.journal.end(entry, []);
        if (fates.get(entry.name) === "committed") await this.#add(entry, keepsRefused);
      }
      return entries.filter(({ name }) => fates.get(name) === "committed");
    });
    this.#turn = delivery.catch(() => undefined);
    return delivery;
  }

  /** Resolves when no delivery is under way, so that the journal has the ids of all that has arrived. */
  async settled(): Promise<void> {
    await this.#turn;
    this.journal.refresh();
  }

  describePending(): string[] {
    const enqueues = [...this.journal.pending.values()].filter(({ step }) => !step);
    const lines = enqueues.map(({ name, queue }) => {
      const reason = this.commits.obstacles.get(name) ?? "its transaction has not committed";
      return `An enqueue in ${queue} has not arrived: ${reason}.`;
    });
    if (this.hasUnreadRows) lines.push("Jobs from a query function arrive only with startServer({ database: url }).");
    return [...new Set(lines)];
  }

  async #add(entry: Entry, keepsRefused: boolean): Promise<void> {
    try {
      this.journal.end(entry, await (entry.step ? this.#saveStep(entry.step) : this.#addJobs(entry)));
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      if (!keepsRefused) this.journal.end(entry, []);
      const message = `the test's ledger refused what a transaction added to ${entry.queue}: ${error.message}`;
      throw new ActaError(message, { cause: error });
    }
  }

  async #addJobs({ name, queue, items }: Entry): Promise<string[]> {
    // With the key, two processes may deliver the same entry.
    const headers = { "idempotency-key": name };
    const [first] = decode(this.journal.withLedgerIds(items)) as [
      { signalTo?: string; name: string; payload: unknown },
    ];
    if (first.signalTo) {
      const body = withMember({ name: first.name }, "payload", encode("payload", first.payload));
      const send = (id: string, ofQueue = {}) => this.#post(`/jobs/${id}/signal`, body, { ...headers, ...ofQueue });
      return withJobId(this.http, first.signalTo, { queue }, send).then(() => []);
    }
    const added = await this.#post<Wire<"AddedItems">>(`/queues/${queue}/items`, `{"items":${items}}`, headers);
    return added.items.map(({ id }) => id);
  }

  async #saveStep({ id, robot, fence, name, value }: Required<Entry>["step"]): Promise<[]> {
    try {
      await this.#post(`/jobs/${id}/steps`, withMember({ robot, fence, name }, "value", value));
    } catch (error) {
      if (!(error instanceof LeaseLostError)) throw error;
      // Another process of the test may have delivered it, and then settled the job.
      const { items } = await this.http.call<Wire<"Steps">>(get(this.journal.withLedgerIds(`/jobs/${id}/steps`)), {});
      if (items.some((step) => step.name === name)) return [];
      const why = `the step ${JSON.stringify(name)} has committed after the claim of ${id} had ended`;
      throw new ApiError(`${why}; in production, that commit would have failed`, 409, "lease-lost");
    }
    return [];
  }

  #post<Body>(path: string, body: string, headers?: Record<string, string>): Promise<Body> {
    const translated = { path: this.journal.withLedgerIds(path), body: this.journal.withLedgerIds(body) };
    return this.http.call<Body>({ method: "POST", ...translated, headers, retry: () => false }, {});
  }
}

/** It begins with the test servers of the parent process. */
export const running = shared("testLedgers", () =>
  (JSON.parse(process.env.ACTA_TEST_LEDGERS || "[]") as Listed[]).map((listed) => new TestLedger(listed)),
);

export function isSameServer(one: string, other: string): boolean {
  const spell = (url: string) => url.replace(/\/\/(localhost|\[::1\])(?=[:/]|$)/, "//127.0.0.1").replace(/\/+$/, "");
  return spell(one) === spell(other);
}

export function ledgerAt(url: string): TestLedger | undefined {
  return running.find(({ listed }) => isSameServer(listed.url, url));
}

function publish(): void {
  if (running.length > 0) process.env.ACTA_TEST_LEDGERS = JSON.stringify(running.map(({ listed }) => listed));
  else delete process.env.ACTA_TEST_LEDGERS;
}
