// Reads a job's stream, a page at a time.

import { refuseUnknown } from "../model/errors.js";
import { type JobRef, toFailure } from "../model/job.js";
import { checkFlag } from "../model/names.js";
import type { StreamEvent } from "../model/stream.js";
import type { Wire } from "../model/wire.js";
import { bounded, type Scope } from "../runtime/bounds.js";
import { get, type Http, type Request } from "../transport/http.js";
import { KEY_OPTIONS, type KeyOptions, withJobId } from "./lookup.js";

// After a wait without events, the next is longer. That is still within the minute that proxies allow.
const [FIRST_WAIT_MS, IDLE_WAIT_MS] = [15_000, 45_000];

export interface StreamOptions extends KeyOptions {
  /** The `cursor` of the last event that you have. */
  after?: string | undefined;
  /** Also the events of the children that the job awaits, and of theirs. */
  children?: boolean | undefined;
}

/** @internal */
export class Feed {
  hasEnded = false;
  #after: string | undefined;
  #waitMs = FIRST_WAIT_MS;
  readonly #children: "true" | undefined;
  #found: { id: string; headers: Request["headers"] } | undefined;

  constructor(
    private readonly http: Http,
    private readonly job: string | JobRef,
    private readonly options: StreamOptions,
  ) {
    refuseUnknown(options, ["after", "children", ...KEY_OPTIONS]);
    this.#after = options.after;
    this.#children = checkFlag("children", options.children ?? false) ? "true" : undefined;
  }

  /** Finds the job, and reads the events that are there. */
  open(): Promise<Wire<"StreamEvent">[]> {
    return withJobId(this.http, this.job, this.options, (id, headers, scope) => {
      this.#found = { id, headers };
      return this.#read(scope, 0);
    });
  }

  /** Waits for events, or for the end. */
  nextEvents(): Promise<Wire<"StreamEvent">[]> {
    return bounded(this.options, Infinity, async (scope) => {
      for (;;) {
        scope.obstacle = `${this.#found?.id} has no further event`;
        const events = await this.#read(scope, this.#waitMs);
        if (events.length > 0 || this.hasEnded) return events;
      }
    });
  }

  /** Like `nextEvents`, but returns none after some seconds, and rejects after an outage of the client's `timeout`. */
  nextPage(): Promise<Wire<"StreamEvent">[]> {
    return bounded(this.options, this.#waitMs + this.http.timeoutMs, (scope) => this.#read(scope, this.#waitMs));
  }

  decrypt(event: Wire<"StreamEvent">): Wire<"StreamEvent"> {
    const { cipher } = this.http;
    if (event.type === "data") event.value = cipher.decrypt(`an event of ${event.job}`, event.value);
    if (event.type === "end") event.output = cipher.decrypt(`the output of ${event.job}`, event.output);
    return event;
  }

  async #read(scope: Scope, heldMs: number): Promise<Wire<"StreamEvent">[]> {
    const query = { after: this.#after, children: this.#children, wait: heldMs > 0 ? `${heldMs}ms` : undefined };
    const request = { ...get(`/jobs/${this.#found?.id}/stream`, query), headers: this.#found?.headers, heldMs };
    const { items, next, ended } = (await this.http.send<Wire<"StreamPage">>(request, scope)).body;
    [this.#after, this.hasEnded] = [next, ended];
    this.#waitMs = items.length > 0 ? FIRST_WAIT_MS : IDLE_WAIT_MS;
    return items;
  }
}

/** @internal */
export function toEvent(raw: Wire<"StreamEvent">): StreamEvent {
  switch (raw.type) {
    case "data":
      return { ...raw, step: raw.step ?? undefined, stream: raw.stream ?? undefined };
    case "reset":
      return { ...raw, step: raw.step ?? undefined };
    case "end":
      return { ...raw, error: toFailure(raw.error) };
    case "progress":
    case "state":
      return raw;
  }
}
