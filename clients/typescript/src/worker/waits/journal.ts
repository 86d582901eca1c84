// What a running job reads from the ledger and writes to it: steps, progress and its log.

import type { Scope } from "../../bounds.js";
import type { Cipher } from "../../encryption/cipher.js";
import { ApiError, DecryptionError, LeaseLostError, ValidationError } from "../../errors.js";
import { get, type Page, type Query, type Reply, type Request } from "../../http.js";
import { decode, encode, isRecord, withMember } from "../../json.js";
import { messageOf } from "../../thrown.js";
import type { Wire } from "../../wire.js";
import type { Run } from "../run.js";
import { RunProgress } from "./run-progress.js";
import { asStepOf, stepsOf } from "./step-context.js";
import { AWAITED_PREFIX, ENTRY_PREFIX, INNER_PREFIX, OUTER_PREFIX, short } from "./step-names.js";

type StepList = Page<Wire<"Step">> & { waitsForAny?: boolean };

export class Journal {
  readonly runProgress = new RunProgress();
  readonly #saved = new Map<string, unknown>();
  readonly #earlier = new Set<string>();
  readonly #reached = new Set<string>();
  readonly #begun = new Map<string, Promise<unknown>>();
  #loaded: Promise<void> | undefined;
  #list: Promise<StepList> | undefined;
  #lastReport: Promise<unknown> = Promise.resolve();

  constructor(readonly run: Run) {}

  /** Calls `work` and saves its value, unless one is saved under `name`. */
  step(name: string, work: () => unknown): Promise<unknown> {
    const { run } = this;
    return this.perform(name, async () =>
      this.#save(name, await asStepOf(run, name, work), run.queueWorker.link.cipher),
    );
  }

  /** The value of the handler's step or spawn `name`. If none is saved, `save` does the work and saves it. */
  perform(name: string, save: () => Promise<unknown>): Promise<unknown> {
    const { attempt, queueWorker } = this.run;
    if (this.#begun.has(name)) {
      queueWorker.link.logger.warn(
        `${attempt.id} used the step name ${JSON.stringify(name)} twice, so the first result stands for both`,
      );
    }
    const outer = stepsOf(this.run);
    const { nextNotes } = this.runProgress.place;
    return this.#once(name, async () => {
      if (outer.length > 0) {
        await this.keep(OUTER_PREFIX + short(name), outer);
        await this.keep(INNER_PREFIX + short(name), name);
      } else {
        for (const note of nextNotes.splice(0)) await this.keep(note, name);
      }
      return save();
    });
  }

  /** The value of the client's own step `name`, which is `value` if none is saved. */
  keep<Value>(name: string, value: Value): Promise<Value> {
    return this.#once(name, () => this.#save(name, value)) as Promise<Value>;
  }

  /** Reads the saved steps, once. `has`, `get`, `earlier` and `unreached` need that. */
  load(): Promise<void> {
    return (this.#loaded ??= this.#load());
  }

  has(name: string): boolean {
    return this.#saved.has(name);
  }

  get(name: string): unknown {
    return this.#saved.get(name);
  }

  valuesUnder(prefix: string): unknown[] {
    return [...this.#saved].filter(([name]) => name.startsWith(prefix)).map(([, value]) => value);
  }

  /** The names of the steps that were saved before this run. */
  get earlier(): ReadonlySet<string> {
    return this.#earlier;
  }

  /** Notes that this run has come to a step. */
  reach(name: string): void {
    this.#reached.add(name).add(AWAITED_PREFIX + name);
  }

  /** The earlier steps that this run has not come to. Those inside a saved step are left out: a replay skips them. */
  unreached(): string[] {
    const isSaved = (step: string) => this.has(step) || this.has(AWAITED_PREFIX + step);
    const isSkipped = (name: string) =>
      (this.get(OUTER_PREFIX + short(name)) as string[] | undefined)?.some(isSaved) ?? true;
    const skipped = (this.valuesUnder(INNER_PREFIX) as string[]).filter(isSkipped);
    const inner = new Set(skipped.flatMap((name) => [name, AWAITED_PREFIX + name]));
    return [...this.#earlier].filter((name) => !this.#reached.has(name) && !inner.has(name));
  }

  /** Whether the ledger can wake a job at any signal. */
  async waitsForAny(): Promise<boolean> {
    return (await this.#readList()).waitsForAny === true;
  }

  /** The ledger's time, in the whole milliseconds that it saves. */
  nowMs(): number {
    return Math.floor(this.run.attempt.nowMs());
  }

  /** Sends reports one at a time, so that those which the handler does not await stay in order. */
  report(route: "start" | "progress" | "logs", fields: { text?: string }): Promise<void> {
    const { attempt, queueWorker } = this.run;
    const sent = this.#lastReport.then(() => this.post<undefined>(route, fields));
    this.#lastReport = sent.catch((error: unknown) => {
      if (!attempt.lost)
        queueWorker.link.logger.warn(`could not record the ${route} of ${attempt.id}: ${messageOf(error)}`);
    });
    return sent;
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
    const { attempt, queueWorker } = this.run;
    const all = { robot: queueWorker.link.robot, fence: attempt.fence, ...fields };
    const body = member ? withMember(all, ...member) : JSON.stringify(all);
    return (await this.send<Body>({ method: "POST", path: `/jobs/${attempt.id}/${route}`, body, ...options })).body;
  }

  /** Asks the server, and throws if the job is no longer this worker's. */
  async confirmLease(): Promise<void> {
    const { attempt, queueWorker } = this.run;
    if (!attempt.lost) await queueWorker.leases.renew([attempt]);
    if (attempt.lost) attempt.throwIfStopped();
  }

  /** The value saved under `name`, or else that of `save`. Concurrent calls with one name share it. */
  #once(name: string, save: () => Promise<unknown>): Promise<unknown> {
    this.run.throwIfDecided();
    this.reach(name);
    const begun = this.#begun.get(name);
    if (begun) return begun;
    const promise = this.load().then(async () => {
      await this.run.check();
      if (this.has(name)) return this.get(name);
      if (this.has(AWAITED_PREFIX + name)) return this.get(AWAITED_PREFIX + name);
      const value = await save();
      this.#saved.set(name, value);
      return value;
    });
    this.#begun.set(name, promise);
    // A handler may try a failed step again.
    promise.catch(() => this.#begun.delete(name));
    return promise;
  }

  /** The client's own steps get no `cipher`, because the ledger reads them. */
  async #save(name: string, value: unknown, cipher?: Cipher): Promise<unknown> {
    try {
      const json = encode("its value", value);
      const stored = cipher?.encrypt("its value", json, `${this.run.attempt.id} ${name}`) ?? json;
      await this.post("steps", { name }, ["value", stored]);
      // A step that returns an envelope gives now what it will give in a later run.
      return this.#decrypt(name, decode(json));
    } catch (error) {
      if (!(error instanceof ValidationError || error instanceof DecryptionError || error instanceof ApiError))
        throw error;
      return this.run.abandon(`the step ${JSON.stringify(name)} cannot be saved: ${error.message}`);
    }
  }

  async #load(): Promise<void> {
    // A job has no steps before its first claim.
    if (this.run.attempt.fence === 1) return;
    for (const { name, value } of (await this.#readList()).items) {
      this.#saved.set(name, this.#decrypt(name, value));
      this.#earlier.add(name);
    }
  }

  #decrypt(name: string, stored: unknown): unknown {
    if (name.startsWith(ENTRY_PREFIX) && isRecord(stored))
      return { ...stored, payload: this.run.decrypt(`the signal "${String(stored.signal)}"`, stored.payload) };
    return this.run.decrypt(`the step "${name}"`, stored);
  }

  #readList(): Promise<StepList> {
    return (this.#list ??= this.read<StepList>("steps"));
  }

  /** Sends a request of this job, and notices from a refusal that the job is lost. */
  readonly send = async <Body>(request: Request, scope?: Scope): Promise<Reply<Body>> => {
    const { attempt, queueWorker } = this.run;
    try {
      return await queueWorker.link.send<Body>({ ...request, onOutage: this.run.call.noteOutage }, scope);
    } catch (error) {
      if (error instanceof LeaseLostError) {
        queueWorker.leases.lose(attempt, error.message);
        attempt.throwIfStopped();
      }
      // A token that only consumes cannot see a job that another token has claimed since. That is a lost lease.
      if (error instanceof ApiError && (error.code === "forbidden" || error.code === "not-found"))
        await this.confirmLease();
      throw error;
    }
  };
}
