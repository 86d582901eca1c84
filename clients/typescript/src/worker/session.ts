import { randomUUID } from "node:crypto";
import { bounded, type Scope } from "../bounds.js";
import { ApiError, messageOf } from "../errors.js";
import type { Reply, Request } from "../http.js";
import { performance } from "../timers.js";
import type { Wire } from "../wire.js";
import { Attempt } from "./attempt.js";
import { Leases, type Terms } from "./leases.js";
import { isRefusedBody, type Link, NO_RETRY } from "./link.js";
import { RELEASE, replacement } from "./outcome.js";
import type { Standby } from "./standby.js";

/** One logical claim, which may be sent several times. Its key makes a repeat return the items of the first. */
interface Claim {
  readonly key: string;
  readonly count: number;
  readonly firstSentAtMs: number;
}

/** How to send a request: by default, with retries until the worker has stopped. */
interface Manner {
  retry?: Request["retry"];
  scope?: Scope;
}

type Claimed = { items?: Wire<"Item">[] | null } | undefined;

const SIGN_OFF_MS = 5000;
// A busy worker has no empty claim that shows the end of a suspension. One that was not seen for this long counts as new.
const SUSPENSION_MEMORY_MS = 60_000;

/** One worker's claims and settles on one queue. */
export class Session {
  readonly leases: Leases;
  /** The headers of the latest empty claim. */
  emptyClaim: NodeJS.Dict<string[]> = {};
  #emptyClaimAtMs = 0;
  readonly #terms: Terms;
  readonly #unanswered = new Set<Claim>();

  constructor(
    readonly link: Link,
    terms: Terms,
    standby?: Standby,
  ) {
    this.#terms = terms;
    this.leases = new Leases(link, terms.lease);
    this.leases.start(terms, standby);
  }

  /** The pauses and suspensions that held the latest empty claim back. */
  get suspensions(): string[] {
    return this.emptyClaim["acta-suspended"] ?? [];
  }

  /** Claims up to `count` jobs, with a long poll of `waitMs`. */
  claim(count: number, waitMs: number, manner: Manner): Promise<Attempt[]> {
    return this.#poll(newClaim(count), waitMs, manner);
  }

  /** Sends the attempts' outcomes, and claims up to `count` more in the same write. */
  async settle(wave: readonly Attempt[], count: number, manner: Manner = {}): Promise<Attempt[]> {
    try {
      return await this.#settle(wave, count, manner, true);
    } catch (error) {
      if (!isRefusedBody(error)) throw error;
      // One invalid outcome makes the server refuse the whole wave, and a proxy may refuse a large one.
      if (wave.length > 1) {
        const half = wave.length >> 1;
        await this.settle(wave.slice(0, half), 0, manner);
        return this.settle(wave.slice(half), 0, manner);
      }
      for (const attempt of wave) this.#replaceOutcome(attempt, messageOf(error));
      return this.#settle(wave, 0, manner, false);
    }
  }

  /** Stops the heartbeats, and tries once to send what is pending. A job whose handler still runs is not released. */
  async close(): Promise<void> {
    const { link, leases } = this;
    link.close();
    leases.stop();
    try {
      await bounded({}, SIGN_OFF_MS, async (scope) => {
        const manner = { retry: NO_RETRY, scope };
        const finished = [...leases.held].filter(({ outcome }) => outcome);
        if (finished.length > 0) await this.settle(finished, 0, manner);
        // The server keeps a keyed claim's items after a disconnect. Only a repeat tells which they are.
        for (const claim of [...this.#unanswered]) {
          const attempts = await this.#poll(claim, 0, manner);
          if (attempts.length > 0) await this.settle(attempts, 0, manner);
        }
        await leases.renew([], { retry: NO_RETRY }, scope);
      });
    } catch (error) {
      link.logger.warn(`the worker of ${link.queue} could not sign off: ${messageOf(error)}`);
    }
    if (leases.held.size > 0)
      link.logger.warn(`${leases.held.size} unsettled jobs will run again when their leases expire`);
  }

  async #poll(claim: Claim, waitMs: number, manner: Manner): Promise<Attempt[]> {
    const body: Wire<"ClaimRequest"> = {
      robot: this.link.robot,
      ...this.#claimFields(claim),
      wait: `${Math.ceil(waitMs)}ms`,
    };
    const reply = await this.#post<Claimed>("claim", JSON.stringify(body), claim, manner);
    if (!reply.body) this.#noteEmptyClaim(reply.headers);
    return this.#receive(claim, reply);
  }

  #noteEmptyClaim(headers: NodeJS.Dict<string[]>): void {
    const known = performance.now() - this.#emptyClaimAtMs < SUSPENSION_MEMORY_MS ? this.suspensions : [];
    [this.emptyClaim, this.#emptyClaimAtMs] = [headers, performance.now()];
    for (const suspension of this.suspensions) {
      if (!known.includes(suspension)) this.link.logger.warn(`${this.link.queue} holds jobs back: ${suspension}`);
    }
  }

  async #settle(wave: readonly Attempt[], count: number, manner: Manner, mayReplace: boolean): Promise<Attempt[]> {
    const claim = count > 0 ? newClaim(count) : undefined;
    const settlements = wave.map(
      ({ id, fence, outcome = RELEASE }) => `{"id":${JSON.stringify(id)},"fence":${fence},${outcome.json.slice(1)}`,
    );
    const next = claim ? `,"claim":${JSON.stringify(this.#claimFields(claim))}` : "";
    const body = `{"robot":${JSON.stringify(this.link.robot)},"settlements":[${settlements.join()}]${next}}`;
    const reply = await this.#post<Wire<"Settled">>("settle", body, claim, manner);
    const claimed = claim ? this.#receive(claim, reply) : [];

    const invalid: Attempt[] = [];
    wave.forEach((attempt, index) => {
      const { fault, detail } = reply.body.results[index] ?? {};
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
    if (invalid.length > 0) await this.#settle(invalid, 0, manner, false);
    return claimed;
  }

  #replaceOutcome(attempt: Attempt, why: string): void {
    this.link.logger.warn(`${attempt.id} failed: the server refused its outcome: ${why}`);
    attempt.outcome = replacement(attempt.outcome ?? RELEASE, why);
  }

  #claimFields({ count }: Claim): Omit<Wire<"ClaimRequest">, "robot" | "wait"> {
    return { count, lease: this.#terms.lease, names: this.#terms.names };
  }

  async #post<Body>(
    route: string,
    body: string,
    claim: Claim | undefined,
    { retry, scope }: Manner,
  ): Promise<Reply<Body>> {
    const request: Request = { method: "POST", path: `/queues/${this.link.queue}/${route}`, body, retry };
    if (!claim) return this.link.send(request, scope);
    const wasSent = this.#unanswered.has(claim);
    this.#unanswered.add(claim);
    try {
      const reply = await this.link.send<Body>({ ...request, headers: { "idempotency-key": claim.key } }, scope);
      return wasSent ? { ...reply, repeated: true } : reply;
    } catch (error) {
      if (error instanceof ApiError && error.status < 500) this.#unanswered.delete(claim);
      throw error;
    }
  }

  #receive(claim: Claim, { body, headers, repeated }: Reply<Claimed>): Attempt[] {
    const receivedAtMs = performance.now();
    // The longest time between an item's claim and the repeat that renewed its lease. `Date` is rounded down to a second.
    const ageMs = (claimedAtMs: number) => {
      if (!repeated) return 0;
      const byServer = Date.parse(headers.date?.[0] ?? "") + 1000 - claimedAtMs;
      return Math.max(Math.min(receivedAtMs - claim.firstSentAtMs, Number.isNaN(byServer) ? Infinity : byServer), 0);
    };
    const attempts = (body?.items ?? []).map((raw) => new Attempt(raw, receivedAtMs, ageMs));
    this.#unanswered.delete(claim);
    this.leases.hold(attempts);
    return attempts;
  }
}

function newClaim(count: number): Claim {
  return { key: randomUUID(), count, firstSentAtMs: performance.now() };
}
