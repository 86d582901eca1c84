// The clock of a test server.

import { ActaError } from "../model/errors.js";
import type { Http } from "../transport/http.js";
import { NO_RETRY } from "../worker/link.js";

/** In epoch milliseconds. */
export interface Reading {
  nowMs: number;
  /** When a schedule next fires, or `Infinity`. */
  nextTickMs: number;
}

export class Clock {
  /** `refusal` is why the server started without a test clock, if it did. */
  constructor(
    private readonly http: Http,
    private readonly refusal: string | undefined,
  ) {}

  get isMovable(): boolean {
    return this.refusal === undefined;
  }

  /** Moves forward to `toMs`, if given, and has the server fire the schedules and process the jobs that are due. */
  async move(toMs?: number): Promise<Reading> {
    if (!this.isMovable) {
      throw new ActaError(
        "this test server has no test clock, which needs a new SQLite ledger and a current orchestrator; " +
          `it refused --test-clock: ${this.refusal}`,
      );
    }
    const body = JSON.stringify({ to: toMs === undefined ? undefined : new Date(toMs) });
    const { now, nextTickAt } = await this.http.call<{ now: string; nextTickAt?: string | null }>(
      { method: "POST", path: "/test/clock", body, retry: NO_RETRY },
      {},
    );
    return { nowMs: Date.parse(now), nextTickMs: nextTickAt ? Date.parse(nextTickAt) : Infinity };
  }
}
