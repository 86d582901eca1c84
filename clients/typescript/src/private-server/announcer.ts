// Tells a private server of the SQLite outboxes that a client writes to. It relays them, and records them for workers.

import { untraced } from "../hooks/opentelemetry.js";
import { ApiError } from "../model/errors.js";
import { messageOf } from "../model/thrown.js";
import { within } from "../runtime/bounds.js";
import { performance } from "../runtime/timers.js";
import type { Http, Request } from "../transport/http.js";
import type { PrivateServer } from "./server.js";

// An outbox must work while the ledger is away, or is locked by the caller's own transaction.
const WAIT_MS = 2000;
const TIMEOUT_MS = 30_000;
const PAUSE_AFTER_FAILURE_MS = 5000;

export class Announcer {
  /** Resolves once the announcements so far are answered, or have been given their time. It never rejects. */
  #settled: Promise<unknown> = Promise.resolve();
  /** For each outbox that has been announced, whether that is due again. */
  readonly #isDue = new Map<string, () => boolean>();
  /** Set while the server says that the client's ledger was deleted or replaced. */
  #refusal: { error: ApiError; path: string; table: string } | undefined;

  constructor(
    private readonly http: Http,
    private readonly server: PrivateServer,
  ) {}

  /** Call it before a write, so that a client whose ledger is gone leaves no row for another ledger. */
  throwIfRefused(): void {
    if (!this.#refusal) return;
    const { error, path, table } = this.#refusal;
    // The ledger may have been put back.
    this.announce(path, table);
    throw error;
  }

  /** The result of an enqueue, once the announcements have settled. It rejects if the ledger is gone. */
  after<T>(written: Promise<T>): Promise<T> {
    const result: Promise<T> = written.then(async (value) => {
      await this.#settled;
      if (!this.#refusal) return value;
      // A synchronous transaction awaits nothing, and an unhandled rejection would end its process.
      result.catch(() => undefined);
      throw this.#refusal.error;
    });
    return result;
  }

  announce(path: string, table: string): void {
    const body = JSON.stringify({ path, table });
    if (this.#isDue.get(body)?.() === false) return;
    this.#isDue.set(body, () => false);
    const answered = this.#send(body, path, table);
    // After a synchronous transaction, the program may exit before the request is sent.
    this.server.tell(JSON.stringify({ path, table, ledger: this.http.ledger }));
    const waited = within(WAIT_MS, answered);
    this.#settled = this.#settled.then(() => waited);
  }

  async #send(body: string, path: string, table: string): Promise<void> {
    const request: Request = { method: "POST", path: "/private/outbox", body, onOutage: () => undefined };
    try {
      await untraced(() => this.http.call(request, { timeout: TIMEOUT_MS }));
      this.#refusal = undefined;
      const told = this.server.address();
      this.#isDue.set(body, () => !told || this.server.address() !== told);
    } catch (error) {
      if (error instanceof ApiError && error.code === "other-ledger") this.#refusal = { error, path, table };
      const dueAtMs = performance.now() + PAUSE_AFTER_FAILURE_MS;
      this.#isDue.set(body, () => performance.now() >= dueAtMs);
      this.http.logger.warn(
        `could not announce the outbox in ${path}; a later enqueue tries again: ${messageOf(error)}`,
      );
    }
  }
}
