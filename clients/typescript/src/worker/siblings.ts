// Shows that a worker lives, and reports the deaths of the other workers on its machine.

import { ApiError } from "../model/errors.js";
import { messageOf } from "../model/thrown.js";
import { clearTimeout, performance, setTimeout } from "../runtime/timers.js";
import { LEDGER_HEADER } from "../transport/transport.js";
import { FIRST_TRY_MS, type SendOptions } from "./claims.js";
import { type Link, NO_RETRY, type ReportOptions } from "./link.js";
import { Signs } from "./signs.js";

const INTERVAL_MS = 500;
// A claim that was on its way may still take jobs for a dead worker. So a death is reported again after this time.
const ECHO_MS = 3000;
const TRY_MS = 10_000;
const MAX_PER_REPORT = 1000;

export class Siblings {
  /** Resolves when the latest look at the others has ended. Until then its probes keep the process alive. */
  looked: Promise<void> | undefined;
  /** Set once the ledger's id is known. A ledger without one has no signs. */
  #signs: Signs | undefined;
  #hasJoined = false;
  /** When each death was first reported. */
  readonly #reported = new Map<string, number>();
  #timer: NodeJS.Timeout | undefined;
  #hasWarned = false;

  constructor(private readonly link: Link) {}

  /**
   * Puts up the worker's signs and reports its dead predecessors, unless that is done. It must precede any claim, so that
   * no job is held without a sign, and a run until idle finds their jobs. It waits for the server as the claim would.
   */
  async join({ retry, scope }: SendOptions): Promise<void> {
    if (this.#hasJoined) return;
    this.#hasJoined = true;
    const options = { retry, firstTryMs: FIRST_TRY_MS };
    await this.#putUp(this.link.http.ledger ?? (await this.#askForLedger(options, scope)));
    // Another fault is that of the report alone, and the next look tries again.
    await this.#look(options, scope).catch((error: unknown) => this.#warn(unlessOutage(error)));
    this.#watchLater();
  }

  /** A worker that may leave jobs behind keeps its signs until the process ends. They then tell the next worker. */
  leave(leavesJobs: boolean): void {
    clearTimeout(this.#timer);
    for (const id of this.#reported.keys()) this.#signs?.takeDown(id);
    if (!leavesJobs) this.#signs?.close();
  }

  /** An empty report costs the ledger nothing, and needs no other right than a claim. */
  async #askForLedger(options: ReportOptions, scope: SendOptions["scope"]): Promise<string | undefined> {
    // The claim explains a refusal better.
    const reply = await this.link.reportDeaths([], options, scope).catch((error: unknown) => void unlessOutage(error));
    return reply?.headers[LEDGER_HEADER];
  }

  async #putUp(ledger: string | undefined): Promise<void> {
    if (this.#signs || ledger === undefined) return;
    this.#signs = new Signs(this.link.http.transport.place(ledger), this.link.worker.id);
    await this.#signs.putUp().catch(() => undefined);
  }

  #watchLater(): void {
    if (!this.link.closed) this.#timer = setTimeout(() => void (this.looked = this.#watch()), INTERVAL_MS).unref();
  }

  async #watch(): Promise<void> {
    // A server that could not read the id at first may have told it since.
    await this.#putUp(this.link.http.ledger);
    await this.#look({ retry: NO_RETRY, tryMs: TRY_MS }).catch((error: unknown) => this.#warn(error));
    this.#watchLater();
  }

  async #look(options: ReportOptions, scope?: SendOptions["scope"]): Promise<void> {
    const signs = this.#signs;
    if (!signs) return;
    const isDue = (id: string) => performance.now() - (this.#reported.get(id) ?? -Infinity) >= ECHO_MS;
    const known = new Set([...this.#reported.keys(), ...(await signs.dead())]);
    const due = [...known].filter(isDue).slice(0, MAX_PER_REPORT);
    if (due.length > 0) await this.link.reportDeaths(due, options, scope);
    this.#hasWarned = false;
    for (const id of due) {
      if (this.#reported.delete(id)) signs.takeDown(id);
      else this.#reported.set(id, performance.now());
    }
  }

  #warn(error: unknown): void {
    if (!this.#hasWarned && !this.link.closed)
      this.link.logger.warn(`could not report a dead worker: ${messageOf(error)}`);
    this.#hasWarned = true;
  }
}

/** Returns an error that the server has answered with, and throws any other. */
function unlessOutage(error: unknown): ApiError {
  if (error instanceof ApiError) return error;
  throw error;
}
