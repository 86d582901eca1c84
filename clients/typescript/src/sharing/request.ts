// One request for several callers, and how each gets an answer of its own if that request fails.

import { randomUUID } from "node:crypto";
import { CallSignal, onAbort, type Scope } from "../bounds.js";
import { type ActaError, ApiError, UnavailableError } from "../errors.js";
import { isRefusal } from "../http.js";
import { untraced } from "../opentelemetry.js";
import { messageOf } from "../thrown.js";
import type { Caller, Post } from "./caller.js";

// The server refuses another body under the same key for an hour.
const KEY_GUARD_MS = 50 * 60_000;

export class SharedRequest {
  readonly #key = randomUUID();
  // On the wall clock, which also counts the time that this machine sleeps.
  readonly #startMs = Date.now();
  readonly #scope: Scope;

  constructor(
    private readonly callers: readonly Caller[],
    private readonly post: Post,
    private readonly onNotShared: () => void,
  ) {
    this.#scope = jointScope(callers.map(({ scope }) => scope));
  }

  /** Ends every call, and never rejects. */
  async send(): Promise<void> {
    const doubt = new Doubt();
    const items = this.callers.map(({ item }) => item);
    // Retry together only if jobs may have been added. Otherwise each caller can wait for the server alone, and give up
    // without leaving a job behind.
    const retry = (error: ActaError) => doubt.exists && error instanceof UnavailableError;
    try {
      const added = await untraced(() => this.post(items, this.#scope, this.#key, { retry, onDoubt: doubt.note }));
      this.callers.forEach((caller, index) => caller.resolve(added.slice(index, index + 1)));
    } catch (error) {
      // The queue has a `maxBacklog`, or the server is too old to know the parameter.
      if (error instanceof ApiError && error.field === "shared") this.onNotShared();
      if (doubt.exists) await this.#takeOverKey(error);
      else await this.#split(this.callers, isRefusal(error));
    }
  }

  async #split(callers: readonly Caller[], isServerUp: boolean): Promise<void> {
    const keepsOrder = isServerUp && callers[0]?.item.fields.lane !== undefined;
    if (keepsOrder) for (const caller of callers) await caller.sendAlone(this.post);
    else await Promise.all(callers.map((caller) => caller.sendAlone(this.post)));
  }

  /**
   * An earlier try may have added all jobs, or may still do so, and new keys would add them again. So one job goes alone
   * under the same key. The server accepts it only if no try has arrived, and from then on refuses any that is late.
   */
  async #takeOverKey(failure: unknown): Promise<void> {
    for (const [index, caller] of this.callers.entries()) {
      if (caller.hasLeft) continue;
      if (Date.now() - this.#startMs > KEY_GUARD_MS) break;
      const doubt = new Doubt();
      try {
        caller.resolve(await untraced(() => this.post([caller.item], this.#scope, this.#key, { onDoubt: doubt.note })));
        return await this.#split(this.callers.slice(index + 1), true);
      } catch (error) {
        const mayBeTaken = error instanceof ApiError && error.status === 409;
        caller.reject(mayBeTaken ? unconfirmed(failure) : error);
        // The key may now belong to this job, and the next one could pass for its repeat.
        if (doubt.exists) break;
      }
    }
    for (const caller of this.callers) caller.reject(unconfirmed(failure));
  }
}

/** Whether a try of a request may have been applied. */
class Doubt {
  exists = false;
  readonly note = (): void => void (this.exists = true);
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
    set outage(outage: Error | undefined) {
      for (const scope of scopes) scope.outage = outage;
    },
  };
}
