// What a running job reads from the ledger and writes to it: steps, progress and its log.

import type { Scope } from "../../bounds.js";
import type { Cipher } from "../../encryption/cipher.js";
import { ApiError, DecryptionError, isFromOlderServer, LeaseLostError, ValidationError } from "../../errors.js";
import { get, type Query, type Reply, type Request } from "../../http.js";
import { decode, encode, isRecord, withMember } from "../../json.js";
import { hasCause, messageOf } from "../../thrown.js";
import { setImmediate } from "../../timers.js";
import type { Wire } from "../../wire.js";
import { postponed } from "../outcome.js";
import type { Run } from "../run.js";
import { RunProgress } from "./run-progress.js";
import { asStepOf, stepsOf } from "./step-context.js";
import { AWAITED_PREFIX, ENTRY_PREFIX } from "./step-names.js";

interface AskOptions {
  /** May answer instead of the server. */
  known?: () => Wire<"WaitAnswer"> | undefined;
  /** Has the ledger hand over a signal, or log its timeout. */
  collect?: boolean;
}

export class Journal {
  readonly runProgress = new RunProgress();
  readonly #saved = new Map<string, unknown>();
  readonly #reached = new Set<string>();
  readonly #begun = new Map<string, Promise<unknown>>();
  #loaded: Promise<void> | undefined;
  /** What the server has said about the steps of earlier runs. */
  #earlier: Partial<Wire<"Steps">> | undefined;
  /** The steps that failed while no other branch ran, each with the steps and spawns that have begun since. */
  #errorPaths: { failed: string; error: unknown; steps: string[] }[] = [];
  #lastQuestion: Promise<unknown> = Promise.resolve();
  #openQuestions = 0;
  #lastReport: Promise<unknown> = Promise.resolve();

  constructor(readonly run: Run) {
    run.beforeFailure = (error) => this.#noteErrorPath(error);
  }

  /** Calls `work` and saves its value, unless one is saved under `name`. */
  step(name: string, work: () => unknown): Promise<unknown> {
    const { run } = this;
    return this.perform(name, async () => {
      const value = await asStepOf(run, name, work).catch((error: unknown) => {
        if (run.branches.operations.size === 1) this.#errorPaths.push({ failed: name, error, steps: [] });
        throw error;
      });
      this.#errorPaths = this.#errorPaths.filter(({ failed }) => failed !== name);
      return this.#save(name, value, run.queueWorker.link.cipher);
    });
  }

  /** The value of the handler's step or spawn `name`. If none is saved, `save` does the work and saves it. */
  perform(name: string, save: () => Promise<unknown>): Promise<unknown> {
    const { attempt, queueWorker } = this.run;
    if (this.#begun.has(name)) {
      attempt.reuse = `${attempt.id} used the step name ${JSON.stringify(name)} twice, so the first result stands for both`;
      queueWorker.link.logger.warn(attempt.reuse);
    }
    const outer = stepsOf(this.run);
    const { nextNotes } = this.runProgress.place;
    return this.#once(name, async () => {
      if (outer.length > 0) {
        await this.ask(() => ({ kind: "inside", steps: [name], within: outer }));
      } else {
        for (const note of nextNotes.splice(0)) await this.#once(note, () => this.#save(note, name));
        for (const { steps } of this.#errorPaths) steps.push(name);
      }
      return save();
    });
  }

  /** Reads the saved steps, once, and throws if work should stop. `get`, `known` and `ahead` need that. */
  async ready(): Promise<void> {
    await (this.#loaded ??= this.#load());
    this.run.throwIfDecided();
    await this.run.check();
  }

  get(name: string): unknown {
    return this.#saved.get(name);
  }

  /** The answer that the server has given in advance for a wait or a patch. */
  known(key: string): Wire<"KnownWait"> | undefined {
    const known = this.#earlier?.known?.[key];
    return known?.needs.every((step) => this.#reached.has(step)) ? known : undefined;
  }

  /** Notes that this run has come to a step. */
  reach(name: string): void {
    this.#reached.add(name).add(AWAITED_PREFIX + name);
  }

  /** The steps of earlier runs that this one has not come to. */
  ahead(): string[] {
    return (this.#earlier?.items ?? []).map(({ name }) => name).filter((name) => !this.#reached.has(name));
  }

  get isAsking(): boolean {
    return this.#openQuestions > 0;
  }

  /** Lets the branches whose questions are in line go on first. */
  async goLast(): Promise<void> {
    await this.#lastQuestion;
    await new Promise((resume) => setImmediate(resume));
  }

  async note(name: string): Promise<void> {
    if (!this.#saved.has(name)) this.#saved.set(name, await this.#save(name, true));
  }

  /** Takes one question at a time, so that two branches cannot get the same signal. The answer's steps are reached. */
  ask(question: () => Wire<"WaitQuestion">, { known, collect }: AskOptions = {}): Promise<Wire<"WaitAnswer">> {
    this.#openQuestions++;
    const answer = this.#lastQuestion
      .then(async () => {
        const found =
          known?.() ??
          (await this.post<Wire<"WaitAnswer">>("waits", { question: question(), ...(collect && { collect }) }));
        if (collect && found.entry) this.#saved.set(found.entry, this.#decrypt(found.entry, found.entryValue));
        for (const step of found.reached) this.reach(step);
        return found;
      })
      .catch((error: unknown) => {
        if (isFromOlderServer(error)) {
          if (collect) throw error;
          this.run.queueWorker.link.logger.warn(`${this.run.attempt.id} is postponed: its waits need a newer server`);
          this.run.suspendNow(postponed(this.nowMs()));
        }
        throw error instanceof ApiError && error.code === "invalid" ? new ValidationError(error.message) : error;
      });
    const end = () => this.#openQuestions--;
    this.#lastQuestion = answer.then(end, end);
    return answer;
  }

  /** If a step's error has ended the run, records the later steps, which a run without that error will not reach. */
  async #noteErrorPath(thrown: unknown): Promise<void> {
    const { attempt, queueWorker } = this.run;
    const path = this.#errorPaths.find(({ error }) => hasCause(thrown, (cause) => cause === error));
    if (!path?.steps.length || attempt.lost) return;
    await this.ask(() => ({ kind: "inside", steps: path.steps, within: [path.failed] })).catch((error: unknown) => {
      queueWorker.link.logger.warn(`could not record how ${attempt.id} handled a failure: ${messageOf(error)}`);
    });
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
    const promise = (this.#loaded ??= this.#load()).then(async () => {
      await this.run.check();
      if (this.#saved.has(name)) return this.get(name);
      if (this.#saved.has(AWAITED_PREFIX + name)) return this.get(AWAITED_PREFIX + name);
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
    const { items } = (this.#earlier = await this.read<Wire<"Steps">>("steps"));
    for (const { name, value } of items) this.#saved.set(name, this.#decrypt(name, value));
  }

  #decrypt(name: string, stored: unknown): unknown {
    if (name.startsWith(ENTRY_PREFIX) && isRecord(stored))
      return { ...stored, payload: this.run.decrypt(`the signal "${String(stored.signal)}"`, stored.payload) };
    return this.run.decrypt(`the step "${name}"`, stored);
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
