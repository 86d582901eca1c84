// Which queues have no `maxBacklog`. The server accepts a request whole if it begins below that cap, so a shared
// request would add jobs that separate ones could not.

import { bounded } from "../bounds.js";
import { ApiError } from "../errors.js";
import { get, type Http } from "../http.js";
import { untraced } from "../opentelemetry.js";
import { performance } from "../timers.js";
import type { Wire } from "../wire.js";

// An answer is renewed when half of its time has passed, so that a busy client always has one.
const UNCAPPED_MS = 10_000;
const CAPPED_MS = 60_000;
const READ_MS = 2000;

export class Caps {
  readonly #answers = new Map<string, { mayHaveCap: boolean; renewAtMs: number; endMs: number }>();
  readonly #reads = new Map<string, Promise<void>>();

  constructor(private readonly http: Http) {}

  /** Also true if the queue could not be read, as with a token that may only add. `undefined` without a recent answer. */
  mayHaveCap(queue: string): boolean | undefined {
    const answer = this.#answers.get(queue);
    return answer && performance.now() < answer.endMs ? answer.mayHaveCap : undefined;
  }

  /** Begins to read the queue's settings, if that is due. */
  refresh(queue: string): void {
    if (this.#reads.has(queue) || performance.now() < (this.#answers.get(queue)?.renewAtMs ?? 0)) return;
    const read = this.#read(queue).then((mayHaveCap) => {
      this.#reads.delete(queue);
      this.note(queue, mayHaveCap);
    });
    this.#reads.set(queue, read);
  }

  /** Waits for a read in progress, unless an earlier answer still holds. */
  async known(queue: string): Promise<void> {
    if (this.mayHaveCap(queue) === undefined) await this.#reads.get(queue);
  }

  note(queue: string, mayHaveCap: boolean): void {
    const [nowMs, lifeMs] = [performance.now(), mayHaveCap ? CAPPED_MS : UNCAPPED_MS];
    for (const [other, { endMs }] of this.#answers) if (endMs <= nowMs) this.#answers.delete(other);
    this.#answers.set(queue, { mayHaveCap, renewAtMs: nowMs + lifeMs / 2, endMs: nowMs + lifeMs });
  }

  async #read(queue: string): Promise<boolean> {
    const request = { ...get(`/queues/${queue}`), retry: () => false, onOutage: () => undefined };
    try {
      const { body } = await untraced(() =>
        bounded({}, READ_MS, (scope) => this.http.send<Wire<"QueueSummary">>(request, scope)),
      );
      return Boolean(body.settings.maxBacklog);
    } catch (error) {
      // The first job creates the queue, without a cap.
      return !(error instanceof ApiError && error.code === "not-found");
    }
  }
}
