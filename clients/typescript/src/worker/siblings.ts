// Shows that a worker lives, and reports the deaths of the other workers on its machine.

import { messageOf } from "../thrown.js";
import { clearTimeout, performance, setTimeout } from "../timers.js";
import { type Link, NO_RETRY } from "./link.js";
import { Signs } from "./signs.js";

const INTERVAL_MS = 500;
// A claim that was on its way may still take jobs for a dead worker. So a death is reported again after this time.
const ECHO_MS = 3000;
// The first claim waits for the report of a dead predecessor, so that a run until idle finds its jobs.
const FIRST_TRY_MS = 2000;
const TRY_MS = 10_000;
const MAX_PER_REPORT = 1000;

export class Siblings {
  /** Resolves when the latest look at the others has ended. Until then its probes keep the process alive. */
  looked: Promise<void> | undefined;
  readonly #signs: Signs;
  /** When each death was first reported. */
  readonly #reported = new Map<string, number>();
  #timer: NodeJS.Timeout | undefined;
  #hasWarned = false;

  constructor(
    private readonly link: Link,
    place: string,
  ) {
    this.#signs = new Signs(place, link.worker.id);
  }

  /** It must precede the first claim, and never rejects. */
  async join(): Promise<void> {
    await this.#signs.putUp().catch(() => undefined);
    await this.#watch(FIRST_TRY_MS);
  }

  /** A worker that leaves jobs behind keeps its signs until the process ends. They then tell the next worker. */
  leave(leavesJobs: boolean): void {
    clearTimeout(this.#timer);
    for (const id of this.#reported.keys()) this.#signs.takeDown(id);
    if (!leavesJobs) this.#signs.close();
  }

  async #watch(tryMs: number): Promise<void> {
    try {
      await this.#look(tryMs);
      this.#hasWarned = false;
    } catch (error) {
      if (!this.#hasWarned && !this.link.closed)
        this.link.logger.warn(`could not report a dead worker: ${messageOf(error)}`);
      this.#hasWarned = true;
    }
    if (this.link.closed) return;
    this.#timer = setTimeout(() => void (this.looked = this.#watch(TRY_MS)), INTERVAL_MS).unref();
  }

  async #look(tryMs: number): Promise<void> {
    const isDue = (id: string) => performance.now() - (this.#reported.get(id) ?? -Infinity) >= ECHO_MS;
    const known = new Set([...this.#reported.keys(), ...(await this.#signs.dead())]);
    const due = [...known].filter(isDue).slice(0, MAX_PER_REPORT);
    if (due.length === 0) return;
    await this.link.reportDeaths(due, { retry: NO_RETRY, tryMs });
    for (const id of due) {
      if (this.#reported.delete(id)) this.#signs.takeDown(id);
      else this.#reported.set(id, performance.now());
    }
  }
}
