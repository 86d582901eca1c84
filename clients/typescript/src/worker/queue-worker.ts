import { ApiError } from "../model/errors.js";
import { messageOf } from "../model/thrown.js";
import type { Wire } from "../model/wire.js";
import { performance } from "../runtime/timers.js";
import { get } from "../transport/http.js";
import type { Attempt } from "./attempt.js";
import { Claim, Claims, type SendOptions } from "./claims.js";
import type { Handlers, Route } from "./handlers.js";
import { Leases, type Terms } from "./leases.js";
import { CLAIMS_AHEAD, isRefusedBody, type Link } from "./link.js";
import { RELEASE, replacement, settleBody } from "./outcome.js";
import { logOutcome } from "./outcome-log.js";
import type { Standby } from "./standby.js";

interface Wanted {
  count: number;
  names: string[] | undefined;
}

// Bounds the size of a response. It is also the size of the largest batch.
const MAX_BATCHED_PER_CLAIM = 1000;
// A busy worker has no empty claim that shows the end of a suspension. So a suspension that was not seen for this long
// counts as new.
const SUSPENSION_MEMORY_MS = 60_000;

/** One worker's claims and settles on one queue. */
export class QueueWorker {
  readonly leases: Leases;
  /** The server's verdict on the latest empty claim that asked for one. */
  verdict: Wire<"Verdict"> | undefined;
  #verdictAtMs = 0;
  #warnedOfOtherQueues = false;
  readonly #claims: Claims<Wanted>;
  /** Whether the next jobs are likely to fit into whole batches. */
  #expectsWholeBatches = false;

  constructor(
    readonly link: Link,
    private readonly handlers: Handlers,
    private readonly terms: Terms,
    standby?: Standby,
  ) {
    this.#claims = new Claims(link);
    this.leases = new Leases(link, terms.lease);
    this.leases.start(terms, standby);
  }

  routeOf({ raw }: Attempt): Route {
    return this.handlers.find(this.link.queue, raw.name);
  }

  /** What to claim for this many slots: a job for each, or a batch for each if the queue has no other handler. */
  wanted(slots: number): Wanted {
    const { names } = this.terms;
    const size = names?.length === 1 && this.handlers.find(this.link.queue, names[0]).batch?.size;
    if (!size || !this.#expectsWholeBatches) return { count: slots, names };
    return { count: Math.min(slots, Math.floor(MAX_BATCHED_PER_CLAIM / size)) * size, names };
  }

  /** Claims with a long poll of `waitMs`. */
  async poll(claim: Claim<Wanted>, waitMs: number, sendOptions: SendOptions): Promise<Attempt[]> {
    const [path, fields] = [`/queues/${this.link.queue}/claim`, this.#claimFields(claim)];
    const { body, attempts } = await this.#claims.poll<Wire<"Claimed">>(path, claim, fields, waitMs, sendOptions);
    if (sendOptions.explain && attempts.length === 0) this.noteVerdict(body?.verdicts?.[0]);
    this.receive(attempts);
    return attempts;
  }

  /** Keeps the verdict on an empty claim, and warns of what is new in it. */
  noteVerdict(verdict: Wire<"Verdict"> | undefined): void {
    const { logger, queue } = this.link;
    const previous = performance.now() - this.#verdictAtMs < SUSPENSION_MEMORY_MS ? this.verdict : undefined;
    [this.verdict, this.#verdictAtMs] = [verdict, performance.now()];
    if (!verdict) return;
    for (const suspension of verdict.suspensions) {
      if (!previous?.suspensions.includes(suspension)) logger.warn(`${queue} holds jobs back: ${suspension}`);
    }
    // A missing queue alone is no cause for a warning: workers often start before the first enqueue.
    if (this.#warnedOfOtherQueues || verdict.otherQueues.length === 0) return;
    this.#warnedOfOtherQueues = true;
    logger.warn(`${queue} does not exist; did you mean ${verdict.otherQueues.join(" or ")}?`);
  }

  /** The queue's jobs by state, if they can be counted. */
  async countJobs({ retry, scope }: SendOptions): Promise<Wire<"Verdict">["states"]> {
    try {
      const request = { ...get(`/queues/${this.link.queue}`), retry };
      return (await this.link.sendUntraced<Wire<"QueueSummary">>(request, scope)).body.states;
    } catch (error) {
      return error instanceof ApiError && error.code === "not-found" ? {} : undefined;
    }
  }

  /** Takes charge of claimed jobs. */
  receive(attempts: readonly Attempt[]): void {
    for (const attempt of attempts) if (this.routeOf(attempt).once) attempt.forbidRetry();
    this.#expectsWholeBatches = attempts.length > 0 && attempts.every(({ plan }) => !plan.alone && !plan.batchDivisor);
    this.leases.hold(attempts);
  }

  /** Sends the attempts' outcomes, and claims for this many slots in the same write. */
  async settle(wave: readonly Attempt[], slots: number, sendOptions: SendOptions = {}): Promise<Attempt[]> {
    if (wave.some(({ outcome }) => outcome?.name === "release" || outcome?.facts?.batch))
      this.#expectsWholeBatches = false;
    try {
      return await this.#settle(wave, slots, sendOptions, true);
    } catch (error) {
      if (!isRefusedBody(error)) throw error;
      // One invalid outcome makes the server refuse the whole wave, and a proxy may refuse a large one.
      if (wave.length > 1) {
        const half = wave.length >> 1;
        await this.settle(wave.slice(0, half), 0, sendOptions);
        return this.settle(wave.slice(half), 0, sendOptions);
      }
      // What replaces an outcome with facts may be refused in its turn.
      const hadFacts = wave.some(({ outcome }) => outcome?.facts);
      for (const attempt of wave) this.#replaceOutcome(attempt, messageOf(error));
      return hadFacts ? this.settle(wave, 0, sendOptions) : this.#settle(wave, 0, sendOptions, false);
    }
  }

  /** Sends what is pending, releases the jobs of unanswered claims, and lists the worker as stopped. */
  async signOff(sendOptions: SendOptions): Promise<void> {
    const finished = [...this.leases.held].filter(({ outcome }) => outcome);
    if (finished.length > 0) await this.settle(finished, 0, sendOptions);
    for (const claim of [...this.#claims.unanswered]) {
      const attempts = await this.poll(claim, 0, sendOptions);
      if (attempts.length > 0) await this.settle(attempts, 0, sendOptions);
    }
    await this.leases.renew([], { retry: sendOptions.retry }, sendOptions.scope);
  }

  get hasUnansweredClaim(): boolean {
    return this.#claims.unanswered.size > 0;
  }

  reportUnsettled(): void {
    const { held } = this.leases;
    for (const attempt of held) logOutcome(this.link, attempt);
    if (held.size > 0) this.link.logger.warn(`${held.size} unsettled jobs will run again when their leases expire`);
  }

  async #settle(
    wave: readonly Attempt[],
    slots: number,
    sendOptions: SendOptions,
    mayReplace: boolean,
  ): Promise<Attempt[]> {
    const claim = slots > 0 ? new Claim(this.wanted(slots)) : undefined;
    const settlements = wave.map((attempt) => attempt.settlement());
    const body = settleBody(this.link.robot, settlements, claim && this.#claimFields(claim));
    const options = this.link.claimsAhead ? { ...sendOptions, headers: CLAIMS_AHEAD } : sendOptions;
    const reply = await this.#claims.post<Wire<"Settled">>(`/queues/${this.link.queue}/settle`, body, claim, options);
    if (claim) this.receive(reply.attempts);

    const invalid: Attempt[] = [];
    wave.forEach((attempt, index) => {
      const result = reply.body.results[index];
      const { fault, detail } = result ?? {};
      if (result && !fault) attempt.noteSent(result);
      logOutcome(this.link, attempt);
      if (!fault) {
        this.leases.drop(attempt);
      } else if (fault === "invalid" && mayReplace) {
        this.#replaceOutcome(attempt, detail ?? fault);
        invalid.push(attempt);
      } else if (reply.repeated) {
        // The first try may have settled it, after which it can have been claimed again or pruned.
        this.leases.drop(attempt);
        this.link.logger.warn(`cannot confirm the outcome of ${attempt.id} after a retry: ${detail ?? fault}`);
      } else {
        this.leases.lose(attempt, detail ?? fault);
      }
    });
    if (invalid.length > 0) await this.#settle(invalid, 0, sendOptions, false);
    return reply.attempts;
  }

  #replaceOutcome(attempt: Attempt, why: string): void {
    attempt.outcome = replacement(attempt.outcome ?? RELEASE, why, attempt.nowMs());
  }

  #claimFields({ fields: { count, names } }: Claim<Wanted>): Omit<Wire<"ClaimRequest">, "robot" | "wait"> {
    return { count, lease: this.terms.lease, names };
  }
}
