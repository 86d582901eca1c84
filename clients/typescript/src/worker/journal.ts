// What a running job reads from the ledger and writes to it: steps, waits, progress and its log.
//
// The names and values of steps are those of the Rust library and the Python client, so any of them can resume the job.

import type { Scope } from "../bounds.js";
import { ActaError, ApiError, LeaseLostError, messageOf, ValidationError } from "../errors.js";
import { get, type Page, type Query, type Reply, type Request } from "../http.js";
import { decode, encode, withMember } from "../json.js";
import { checkLabel, checkName } from "../names.js";
import { formatMoment, type Moment } from "../time.js";
import type { Wire } from "../wire.js";
import { plain } from "./outcome.js";
import type { Run } from "./run.js";
import { asStepOf } from "./step-context.js";

export const SPAWN_PREFIX = "acta.spawn:";
export const CHILDREN_PREFIX = "acta.children:";
export const CHILDREN_SIGNAL = "acta.children";

// Python saves a step under this prefix if its function is not async but returns an awaitable.
const AWAITED_PREFIX = "acta.await:";
const RESERVED_STEPS = ["sleep:", "wait:", SPAWN_PREFIX, CHILDREN_PREFIX, AWAITED_PREFIX];
const RESERVED_SIGNALS = [CHILDREN_SIGNAL, "acta.dependencies"];
const MAX_STEP_NAME_BYTES = 200;

export function checkStepName(name: string): string {
  checkLabel("a step's name", name, MAX_STEP_NAME_BYTES);
  if (!RESERVED_STEPS.some((prefix) => name.startsWith(prefix))) return name;
  throw new ValidationError(
    `invalid step name ${JSON.stringify(name)}: the prefixes ${RESERVED_STEPS.join(", ")} are reserved`,
  );
}

export class Journal {
  #saved: Promise<Map<string, unknown>> | undefined;
  readonly #begun = new Map<string, Promise<unknown>>();
  #lastReport: Promise<unknown> = Promise.resolve();
  #sleeps = 0;
  #waits = 0;

  constructor(readonly run: Run) {}

  /** Calls `work` and saves its value, unless one is saved under `name`. */
  step(name: string, work: () => unknown): Promise<unknown> {
    return this.note(name, () => asStepOf(this.run, work));
  }

  /** A step whose work is the client's own. */
  note(name: string, work: () => unknown): Promise<unknown> {
    return this.once(name, async () => {
      const value = await work();
      try {
        const json = encode("its value", value);
        await this.post("steps", { name }, ["value", json]);
        return decode(json);
      } catch (error) {
        if (!(error instanceof ValidationError || error instanceof ApiError)) throw error;
        return this.run.abandon(`the step ${JSON.stringify(name)} cannot be saved: ${error.message}`);
      }
    });
  }

  /** The value saved under `name`, or else that of `save`. Concurrent calls with one name share it. */
  once(name: string, save: () => Promise<unknown>): Promise<unknown> {
    const { attempt, session } = this.run;
    this.run.throwIfDecided();
    const begun = this.#begun.get(name);
    if (begun) {
      session.link.logger.warn(
        `${attempt.id} used the step name ${JSON.stringify(name)} twice, so the first result stands for both`,
      );
      return begun;
    }
    const promise = this.#proceed().then(async (saved) => {
      if (saved.has(name)) return saved.get(name);
      if (saved.has(AWAITED_PREFIX + name)) return saved.get(AWAITED_PREFIX + name);
      const value = await save();
      saved.set(name, value);
      return value;
    });
    this.#begun.set(name, promise);
    // A handler may try a failed step again.
    promise.catch(() => this.#begun.delete(name));
    return promise;
  }

  async sleep(until: Moment): Promise<void> {
    const { attempt } = this.run;
    const saved = String(await this.note(`sleep:${++this.#sleeps}`, () => formatMoment(until, attempt.nowMs())));
    if (attempt.nowMs() < Date.parse(saved)) await this.run.suspend(plain({ outcome: "snooze", until: saved }));
  }

  /** The ledger saves the step when the signal arrives or the wait times out. */
  async waitForSignal(name: string, timeoutMs: number): Promise<unknown> {
    if (RESERVED_SIGNALS.includes(checkName("a signal's name", name))) {
      throw new ValidationError(`the signal ${name} is reserved; use waitForChildren, or the option after`);
    }
    const step = `wait:${++this.#waits}`;
    const saved = (await this.saved()).get(step) as
      { signal: string; payload?: unknown; timedOut?: boolean } | undefined;
    this.run.throwIfDecided();
    if (!saved) {
      const until = timeoutMs === Infinity ? undefined : formatMoment(timeoutMs, this.run.attempt.nowMs());
      return this.run.suspend(plain({ outcome: "wait", signal: name, until }));
    }
    if (saved.signal !== name)
      throw new ActaError(`an earlier run waited for ${saved.signal} here, not ${name}; keep waits in order`);
    return saved.timedOut ? undefined : (saved.payload ?? null);
  }

  /** Sends reports one at a time, so that those which the handler does not await stay in order. */
  report(route: "start" | "progress" | "logs", fields: { text?: string }): Promise<void> {
    const { attempt, session } = this.run;
    const sent = this.#lastReport.then(() => this.post<undefined>(route, fields));
    this.#lastReport = sent.catch((error: unknown) => {
      if (!attempt.lost)
        session.link.logger.warn(`could not record the ${route} of ${attempt.id}: ${messageOf(error)}`);
    });
    return sent;
  }

  saved(): Promise<Map<string, unknown>> {
    return (this.#saved ??= this.#load());
  }

  async read<Body>(route: string, query?: Query): Promise<Body> {
    return (await this.send<Body>(get(`/jobs/${this.run.attempt.id}/${route}`, query))).body;
  }

  /** `member` is a name and its value as JSON. */
  async post<Body>(
    route: string,
    fields: object,
    member?: [string, string],
    options?: Pick<Request, "headers" | "tryMs">,
  ): Promise<Body> {
    const { attempt, session } = this.run;
    const all = { robot: session.link.robot, fence: attempt.fence, ...fields };
    const body = member ? withMember(all, ...member) : JSON.stringify(all);
    return (await this.send<Body>({ method: "POST", path: `/jobs/${attempt.id}/${route}`, body, ...options })).body;
  }

  /** Asks the server, and throws if the job is no longer this worker's. */
  async confirmLease(): Promise<void> {
    const { attempt, session } = this.run;
    if (!attempt.lost) await session.leases.renew([attempt]);
    if (attempt.lost) attempt.throwIfStopped();
  }

  async #proceed(): Promise<Map<string, unknown>> {
    const saved = await this.saved();
    await this.run.check();
    return saved;
  }

  async #load(): Promise<Map<string, unknown>> {
    // A job has no steps before its first claim.
    if (this.run.attempt.fence === 1) return new Map();
    const { items } = await this.read<Page<Wire<"Step">>>("steps");
    return new Map(items.map(({ name, value }) => [name, value]));
  }

  /** Sends a request of this job, and notices from a refusal that the job is lost. */
  readonly send = async <Body>(request: Request, scope?: Scope): Promise<Reply<Body>> => {
    const { attempt, session } = this.run;
    try {
      return await session.link.send<Body>(request, scope);
    } catch (error) {
      if (error instanceof LeaseLostError) {
        session.leases.lose(attempt, error.message);
        attempt.throwIfStopped();
      }
      // A token that only consumes cannot see a job that another token has claimed since. That is a lost lease.
      if (error instanceof ApiError && (error.code === "forbidden" || error.code === "not-found"))
        await this.confirmLease();
      throw error;
    }
  };
}
