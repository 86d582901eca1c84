// A running worker's parts, one for each queue, and the claims that choose between them.

import { ActaError, ApiError, ValidationError } from "../model/errors.js";
import { messageOf } from "../model/thrown.js";
import type { Wire } from "../model/wire.js";
import type { Declaration } from "../producing/declaration.js";
import { bounded } from "../runtime/bounds.js";
import { performance } from "../runtime/timers.js";
import type { Http } from "../transport/http.js";
import type { Attempt } from "./attempt.js";
import { Claim, Claims, type SendOptions } from "./claims.js";
import { FAILURE_SUFFIX, type Handlers } from "./handlers.js";
import { type Link, NO_RETRY } from "./link.js";
import { Order, type Weights } from "./order.js";
import { QueueWorker } from "./queue-worker.js";
import type { Standby } from "./standby.js";

/** The jobs of one claim. There is at least one. */
export interface Delivery {
  queueWorker: QueueWorker;
  attempts: Attempt[];
}

/** What a child process or the test kit needs to run a worker's handlers. */
export interface Parts {
  http: Http;
  weights: Weights;
  handlers: Handlers;
  declarations: Declaration[];
  lease: string | undefined;
  graceMs: number;
}

interface QueueWorkersOptions extends Parts {
  concurrency: number;
  standby?: Standby;
  /** How long a failure queue stays last in the order after it was empty. */
  failureIntervalMs?: number;
}

type Entries = Wire<"QueueClaim">[];

const SIGN_OFF_MS = 3500;
const FAILURE_INTERVAL_MS = 1000;
// A verdict costs round trips to the database, so an idle worker that has got one waits this long for the next.
const REASONS_INTERVAL_MS = 30_000;

/**
 * Whether the job is given back again for a missing key or its payload. A backlog of such jobs must not keep the worker
 * from its other queues.
 */
function isStillUnreadable(attempt: Attempt): boolean {
  const { outcome, plan } = attempt;
  if (plan.typed && outcome?.facts?.origin === "payload") return attempt.count("not-started") > 0;
  return Boolean(outcome?.missingKey) && attempt.count("missing-key") > 0;
}

/** A refusal comes long after the declaration, so it must say what it is about. */
function explainRefusal({ title }: Declaration, error: unknown): never {
  const explain = ({ message }: Error) => `${title} could not be stored: ${message}`;
  if (error instanceof ValidationError) throw new ValidationError(explain(error), error.issues);
  if (error instanceof ApiError) throw new ApiError(explain(error), error.status, error.code);
  throw error;
}

export class QueueWorkers {
  readonly all: QueueWorker[] = [];
  readonly #order: Order<QueueWorker>;
  readonly #claims: Claims<Entries>;
  readonly #unregistered: Set<string>;
  readonly #unstored: Set<Declaration>;
  #reasonsDueAtMs = 0;

  constructor(
    readonly link: Link,
    private readonly options: QueueWorkersOptions,
  ) {
    const { weights, handlers, lease, concurrency, standby, failureIntervalMs = FAILURE_INTERVAL_MS } = options;
    this.#order = new Order(failureIntervalMs);
    this.#claims = new Claims(link);
    this.#unregistered = new Set(handlers.watched);
    this.#unstored = new Set(options.declarations);
    for (const queue of new Set([...weights.keys(), ...handlers.byQueue.keys()])) {
      if (!handlers.byQueue.has(queue)) continue;
      const terms = { lease, concurrency, names: handlers.names(queue) };
      const queueWorker = new QueueWorker(link.forQueue(queue), handlers, terms, standby);
      this.all.push(queueWorker);
      this.#order.add(queueWorker, weights.get(queue));
    }
  }

  /**
   * Asks the ledger for the failures that the worker has handlers for, and stores its declarations, unless that is done.
   * It must precede any claim.
   */
  async register({ retry, scope, headers }: SendOptions): Promise<void> {
    for (const queue of this.#unregistered) {
      const body = JSON.stringify({ names: this.options.handlers.names(queue + FAILURE_SUFFIX) });
      const path = `/queues/${queue}/on-failure`;
      await this.link.sendUntraced({ method: "POST", path, body, retry, headers }, scope);
      this.#unregistered.delete(queue);
    }
    for (const declaration of this.#unstored) {
      await declaration
        .store((request) => this.link.sendUntraced({ ...request, retry }, scope))
        .catch((error: unknown) => explainRefusal(declaration, error));
      this.#unstored.delete(declaration);
    }
  }

  get held(): Attempt[] {
    return this.all.flatMap(({ leases }) => [...leases.held]);
  }

  /** A claim without an answer may have taken jobs too. */
  get mayHoldJobs(): boolean {
    return this.held.length > 0 || this.#claims.unanswered.size > 0 || this.all.some((each) => each.hasUnansweredClaim);
  }

  /** False while the worker holds a job of another queue that is suspected of crashing workers. */
  mayClaim(queueWorker: QueueWorker): boolean {
    return this.all.every((other) => other === queueWorker || !other.leases.hasSuspect);
  }

  /**
   * Claims for this many slots from the first queue that has jobs, with a long poll of `waitMs`. With `explain`, an empty
   * claim leaves a verdict with each queue's worker. Without, it does so only as often as the warnings need.
   */
  async claim(slots: number, waitMs: number, given: SendOptions): Promise<Delivery | undefined> {
    const order = this.#allowed();
    const [first] = order;
    if (!first) return undefined;
    const explain = given.explain ?? (performance.now() >= this.#reasonsDueAtMs ? "reasons" : undefined);
    const sendOptions = { ...given, explain, keepsPolling: !given.explain };
    const entryOf = (each: QueueWorker) => ({ queue: each.link.queue, ...each.wanted(slots) });
    const { queueWorker = first, attempts } =
      order.length === 1
        ? { attempts: await first.poll(new Claim(first.wanted(slots)), waitMs, sendOptions) }
        : await this.#pollAll(new Claim(order.map(entryOf)), waitMs, sendOptions);
    // A verdict on one queue costs little, so the worker keeps asking until it has warned of a suspension.
    const keepsAsking = order.length === 1 && first.verdict?.suspensions.length === 0;
    if (attempts.length > 0 || keepsAsking) this.#reasonsDueAtMs = 0;
    else if (explain && order.some(({ verdict }) => verdict))
      this.#reasonsDueAtMs = performance.now() + REASONS_INTERVAL_MS;
    return this.#note(order, queueWorker, attempts);
  }

  /** Claims more jobs for a batch. */
  async claimNamed(queueWorker: QueueWorker, name: string, count: number, waitMs: number, sendOptions: SendOptions) {
    const claim = new Claim({ count, names: [name] });
    const attempts = await queueWorker.poll(claim, waitMs, { ...sendOptions, keepsPolling: true });
    return this.#note([queueWorker], queueWorker, attempts);
  }

  /** Settles a wave. If its queue is first in the order, the same request claims for this many slots. */
  async settle(queueWorker: QueueWorker, wave: readonly Attempt[], slots: number): Promise<Delivery | undefined> {
    if (wave.every(isStillUnreadable)) this.#order.postpone(queueWorker);
    else this.#order.resume();
    const claims = slots > 0 && this.#order.current()[0] === queueWorker && this.mayClaim(queueWorker);
    const attempts = await queueWorker.settle(wave, claims ? slots : 0);
    return claims ? this.#note([queueWorker], queueWorker, attempts) : undefined;
  }

  /** Ends the heartbeats and the requests in progress. */
  abandon(): void {
    this.link.close();
    for (const { leases } of this.all) leases.stop();
    void this.options.standby?.close();
  }

  /** Tries once to send what is pending. */
  async close(): Promise<void> {
    const { logger, queue } = this.link;
    this.abandon();
    try {
      await bounded({}, SIGN_OFF_MS, async (scope) => {
        const sendOptions = { retry: NO_RETRY, scope };
        const parts = [
          this.#releaseUnanswered(sendOptions),
          ...this.all.map((queueWorker) => queueWorker.signOff(sendOptions)),
        ];
        for (const part of await Promise.allSettled(parts)) if (part.status === "rejected") throw part.reason;
      });
    } catch (error) {
      logger.warn(`the worker of ${queue} could not sign off: ${messageOf(error)}`);
    }
    for (const queueWorker of this.all) queueWorker.reportUnsettled();
  }

  #allowed(): QueueWorker[] {
    const order = this.#order.current();
    const suspect = order.find(({ leases }) => leases.hasSuspect);
    return suspect ? [suspect] : order;
  }

  #note(tried: readonly QueueWorker[], queueWorker: QueueWorker, attempts: Attempt[]): Delivery | undefined {
    const delivery = attempts.length > 0 ? { queueWorker, attempts } : undefined;
    this.#order.note(tried, delivery?.queueWorker, attempts.length);
    return delivery;
  }

  async #pollAll(claim: Claim<Entries>, waitMs: number, sendOptions: SendOptions) {
    const fields = { queues: claim.fields, lease: this.options.lease } satisfies Partial<Wire<"QueuesClaimRequest">>;
    const reply = await this.#claims.poll<Wire<"ClaimedFromQueue">>("/claim", claim, fields, waitMs, sendOptions);
    const { body, attempts } = reply;
    const workerOf = (queue: unknown) => this.all.find(({ link }) => link.queue === queue);
    const queueWorker = workerOf(body?.queue);
    if (body && !queueWorker)
      throw new ActaError(`the server sent jobs of ${body.queue}, which this worker does not serve`);
    queueWorker?.receive(attempts);
    if (sendOptions.explain && attempts.length === 0) {
      for (const { queue } of claim.fields)
        workerOf(queue)?.noteVerdict(body?.verdicts?.find((verdict) => verdict.queue === queue));
    }
    return { queueWorker, attempts };
  }

  async #releaseUnanswered(sendOptions: SendOptions): Promise<void> {
    for (const claim of [...this.#claims.unanswered]) {
      const { queueWorker, attempts } = await this.#pollAll(claim, 0, sendOptions);
      await queueWorker?.settle(attempts, 0, sendOptions);
    }
  }
}
