// One request for several callers, and how each gets an answer of its own if that request fails.

import { untraced } from "../hooks/opentelemetry.js";
import { type ActaError, ApiError, UnavailableError } from "../model/errors.js";
import { newEnqueueKey } from "../model/names.js";
import { messageOf } from "../model/thrown.js";
import { CallSignal, onAbort, type Scope, within } from "../runtime/bounds.js";
import { isRefusal } from "../transport/http.js";
import type { Caller, Post } from "./caller.js";

// The server refuses another body under the same key for an hour.
const KEY_GUARD_MS = 50 * 60_000;
/** How long a slow request may hold up the later calls of its lane, to keep their order. */
export const MAX_WAIT_IN_LANE_MS = 250;
// After so many slow calls, the rest of a split lane go at once. Otherwise the waits would add up.
const MAX_SLOW_CALLS = 2;

export class SharedRequest {
  readonly #key = newEnqueueKey();
  // On the wall clock, which also counts the time that this machine sleeps.
  readonly #startMs = Date.now();
  readonly #scope: Scope;
  /** Whether a try may have been applied. */
  #isInDoubt = false;

  constructor(
    private readonly callers: readonly Caller[],
    private readonly post: Post,
    private readonly onNotShared: () => void,
  ) {
    this.#scope = jointScope(callers.map(({ scope }) => scope));
  }

  /** Ends every call, and never rejects. */
  async send(): Promise<void> {
    try {
      await this.#add();
    } catch (error) {
      // The queue has a `maxBacklog`.
      if (error instanceof ApiError && error.field === "shared") this.onNotShared();
      if (this.#isInDoubt) await this.#resolveDoubt(error);
      else await this.#split(isRefusal(error));
    }
  }

  async #add(): Promise<void> {
    const items = this.callers.map(({ item }) => item);
    // Retry together only if jobs may have been added. Otherwise each caller can wait for the server alone, and give up
    // without leaving a job behind.
    const retry = (error: ActaError) => this.#isInDoubt && error instanceof UnavailableError;
    const onDoubt = () => (this.#isInDoubt = true);
    const added = await untraced(() => this.post(items, this.#scope, this.#key, { retry, onDoubt, hasFallback: true }));
    this.callers.forEach((caller, index) => caller.resolve(added.slice(index, index + 1)));
  }

  /** An earlier try may have added all jobs, or may still do so, and new keys would add them again. */
  async #resolveDoubt(failure: unknown): Promise<void> {
    let cause = failure;
    try {
      if (await this.#takeOverKey()) return await this.#split(true);
      // The repeat may have met the locks of the very try that was accepted, and now gets its ids.
      if (isConflict(failure)) return await this.#add();
    } catch (error) {
      cause = error;
    }
    for (const caller of this.callers) caller.reject(unconfirmed(cause));
  }

  /**
   * Sends a request without jobs under the same key, and returns whether the server has accepted it. It does so only if
   * it has accepted no earlier try, and from then on refuses any that is late.
   */
  async #takeOverKey(): Promise<boolean> {
    try {
      await untraced(() => this.post([], this.#scope, this.#key, {}));
    } catch (error) {
      if (isConflict(error)) return false;
      throw error;
    }
    return Date.now() - this.#startMs < KEY_GUARD_MS;
  }

  /** Sends each job alone. Those of a lane go in order, but a slow one is passed. */
  async #split(isServerUp: boolean): Promise<void> {
    const keepsOrder = isServerUp && this.callers[0]?.item.fields.lane !== undefined;
    const requests: Promise<void>[] = [];
    let slowCalls = 0;
    for (const caller of this.callers) {
      const request = caller.sendAlone(this.post);
      requests.push(request);
      const ended = request.then(() => true);
      if (keepsOrder && slowCalls < MAX_SLOW_CALLS && !(await within(MAX_WAIT_IN_LANE_MS, ended))) slowCalls++;
    }
    await Promise.all(requests);
  }
}

function isConflict(error: unknown): boolean {
  return error instanceof ApiError && error.status === 409;
}

function unconfirmed(cause: unknown): UnavailableError {
  const message = `the job may have been added: its request had no answer, and a repeat failed (${messageOf(cause)})`;
  return new UnavailableError(message, { cause });
}

/** Lasts until the last of the calls has ended, and tells each what it waits for. */
function jointScope(scopes: readonly Scope[]): Scope {
  const joint = new CallSignal();
  let left = scopes.length;
  for (const { signal } of scopes) {
    onAbort(signal, () => {
      if (--left === 0) joint.abort(signal.reason);
    });
  }
  return {
    signal: joint,
    set obstacle(obstacle: string | undefined) {
      for (const scope of scopes) scope.obstacle = obstacle;
    },
    set lookup(lookup: string | undefined) {
      for (const scope of scopes) scope.lookup = lookup;
    },
    set outage(outage: Error | undefined) {
      for (const scope of scopes) scope.outage = outage;
    },
  };
}
