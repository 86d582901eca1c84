// Requests with retries, and the errors of the API.

import { Cipher } from "../encryption/cipher.js";
import {
  ActaError,
  ApiError,
  AttachmentError,
  LeaseLostError,
  QueueFullError,
  UnavailableError,
} from "../model/errors.js";
import { decode } from "../model/json.js";
import { startTimer } from "../model/time.js";
import type { Wire } from "../model/wire.js";
import { bounded, type CallOptions, pause, type Scope } from "../runtime/bounds.js";
import type { Logger } from "../runtime/logger.js";
import {
  type Exchange,
  LEDGER_HEADER,
  type NoResponse,
  type RawResponse,
  type Result,
  type Transport,
  TRY_MS,
} from "./transport.js";

export interface Request extends Exchange {
  /** Decides whether to try again. By default, that is done while the server is unavailable. */
  retry?: ((error: ActaError, tries: number) => boolean) | undefined;
  /** Replaces `tryMs`. After some tries it doubles, up to the usual time, for a server that is only slow. */
  firstTryMs?: number;
  /** The body of a success is not JSON, and is ignored. */
  answersInText?: boolean;
  /** After an outage its callers try again with requests of their own. */
  hasFallback?: boolean;
  /** Hears of each failed try that the server may have applied, or may still apply. */
  onDoubt?: (() => void) | undefined;
  /** Hears that the request has to wait for the server, and for how long. */
  onOutage?: ((waitedMs: number) => void) | undefined;
}

export interface Reply<Body> {
  body: Body;
  headers: NodeJS.Dict<string>;
  /** Whether an earlier try may have reached the server. */
  repeated: boolean;
}

export type Send = <Body>(request: Request, scope: Scope) => Promise<Reply<Body>>;

/** The time for one try at adding `count` items. */
export const batchTryMs = (count: number): number => TRY_MS + count * 10;

const TRANSIENT = new Set([408, 429, 502, 503, 504]);
// A silence of this length counts as an outage, because a server that is frozen or cut off causes no error at first.
const SILENCE_MS = 2000;
const SHORT_TRIES = 4;
const FIRST_PAUSE_MS = 50;
const MAX_PAUSE_MS = 2000;
// The version check. This client sends only valid values in these fields, so a server that refuses one is too old.
const VERSION_FIELDS = /^(protocol|(items\[\d+\]\.)?typed)$/;

export class Http {
  /** Called at each outage that a request without an `onOutage` meets. */
  readonly outageListeners = new Set<(waitedMs: number) => void>();
  /** The id of the first ledger that has answered. The client never uses another. */
  ledger: string | undefined;
  /** The request whose failure was logged. Others are not, until it ends or any request succeeds. */
  #reported: Request | undefined;

  constructor(
    readonly transport: Transport,
    readonly timeoutMs: number,
    readonly logger: Logger,
    readonly cipher = new Cipher(),
    /** The client's option of this name. */
    readonly outbox?: string,
  ) {}

  /** One request as a whole call. */
  call<Body>(request: Request, options: CallOptions): Promise<Body> {
    return bounded(options, this.timeoutMs, async (scope) => (await this.send<Body>(request, scope)).body);
  }

  /** Tries until there is a successful response, a lasting error, or the scope is aborted. */
  async send<Body>(request: Request, scope: Scope): Promise<Reply<Body>> {
    let repeated = false;
    try {
      for (let tries = 1; ; repeated = true) {
        let failure: NoResponse;
        let retryAfterMs = 0;
        try {
          const result = await this.#exchange(request, scope, tries);
          if ("status" in result) {
            retryAfterMs = Number(result.headers["retry-after"] ?? 0) * 1000 || 0;
            return this.#toReply(request, scope, result, repeated);
          }
          failure = result;
        } catch (error) {
          if (scope.signal.aborted || !(error instanceof ActaError)) throw error;
          failure = { error, why: "unknown" };
        }
        // These retries cannot go on for ever, because each uses up one kept-alive socket.
        if (failure.why === "stale") request.onDoubt?.();
        else await this.#recover(request, scope, failure, tries++, retryAfterMs);
      }
    } finally {
      if (this.#reported === request) this.#reported = undefined;
    }
  }

  #toReply<Body>(request: Request, scope: Scope, response: RawResponse, repeated: boolean): Reply<Body> {
    const { status, headers, isOfTest } = response;
    if (!isOfTest) this.ledger ??= headers[LEDGER_HEADER];
    const body = (request.answersInText && status === 200 ? undefined : this.#read(response)) as Body;
    this.#reported = undefined;
    scope.outage = undefined;
    return { body, headers, repeated };
  }

  /** Waits for the next try, or throws if there must be none. */
  #recover(request: Request, scope: Scope, { error, why }: NoResponse, tries: number, retryAfterMs: number) {
    if (why !== "unsent" && !isRefusal(error)) request.onDoubt?.();
    const isSafe = why === "unsent" || !request.unrepeatable;
    const isOutage = error instanceof UnavailableError;
    const retries = request.retry ? request.retry(error, tries) : isSafe && isOutage;
    const backoffMs = Math.min(FIRST_PAUSE_MS * 2 ** (tries - 1), MAX_PAUSE_MS);
    const pauseMs = Math.min(retryAfterMs, MAX_PAUSE_MS) + backoffMs * (0.5 + Math.random() / 2);
    if (retries || (isOutage && request.hasFallback)) this.#report(request, scope, error, pauseMs);
    if (!retries) throw error;
    return pause(pauseMs, scope.signal);
  }

  #exchange(request: Request, scope: Scope, tries: number): Result {
    const { method, path, body, upload, receive, headers, heldMs = 0, unrepeatable, firstTryMs } = request;
    const tryMs = firstTryMs ? Math.min(firstTryMs * 2 ** Math.max(tries - SHORT_TRIES, 0), TRY_MS) : request.tryMs;
    // Requests have many shapes. A copy with always the same one keeps the transports' code fast.
    const ledger = this.ledger ?? "unknown";
    const exchange = { method, path, body, upload, receive, headers, ledger, tryMs, heldMs, unrepeatable };
    let lookup: string | undefined;
    const answer = this.transport.exchange(exchange, scope.signal, (pending) => (scope.lookup = lookup = pending));
    // A file or a large batch takes its time.
    if (upload || receive) return answer;
    const cancel = startTimer(heldMs + Math.max((tryMs ?? 0) - TRY_MS, 0) + SILENCE_MS, () => {
      const error = new UnavailableError(lookup ?? `${this.transport.host} does not answer`);
      this.#noteOutage(request, scope, error, SILENCE_MS);
    });
    answer.then(cancel, cancel);
    return answer;
  }

  #report(request: Request, scope: Scope, error: ActaError, waitedMs: number): void {
    if (!this.#reported) this.logger.warn(`${error.message}; retrying`);
    this.#reported ??= request;
    scope.obstacle = error.message;
    this.#noteOutage(request, scope, error, waitedMs);
  }

  #noteOutage({ onOutage }: Request, scope: Scope, error: ActaError, waitedMs: number): void {
    scope.outage = error;
    for (const listener of onOutage ? [onOutage] : this.outageListeners) listener(waitedMs);
  }

  #read({ status, headers, text }: RawResponse): unknown {
    if (status === 204 || text === undefined) return undefined;
    const type = headers["content-type"] ?? "";
    const succeeded = status >= 200 && status < 300;
    const isJson = type.startsWith(succeeded ? "application/json" : "application/problem+json");
    const body = isJson ? objectIn(text) : undefined;
    if (succeeded && body) return body;

    const problem: Partial<Record<keyof Wire<"Problem">, unknown>> = body ?? {};
    const said = (value: unknown) => (typeof value === "string" ? this.transport.redact(value) : undefined);
    const heading = `HTTP ${status} from ${this.transport.host}`;
    if (problem.code === "queue-full") throw new QueueFullError(said(problem.detail) ?? heading);
    if (TRANSIENT.has(status)) throw new UnavailableError(said(problem.detail) ?? heading);
    const advice =
      status === 407 ? "; check the user and password in the proxy's URL" : " is not an Acta response; check the URL";
    const detail = said(problem.detail) ?? heading + advice;
    if (problem.code === "lease-lost") throw new LeaseLostError(detail);
    if (problem.cause === "damaged-file") throw new AttachmentError(detail);
    const [code, field] = [said(problem.code) ?? "unexpected", said(problem.field)];
    if (field && VERSION_FIELDS.test(field)) {
      const remedy = `upgrade \`orchestrator serve\` at ${this.transport.host}`;
      throw new ApiError(`this client needs a newer server; ${remedy} (${field}: ${detail})`, status, code);
    }
    throw new ApiError(detail, status, code, field);
  }
}

/** Whether the try that got this error has changed nothing. */
export function isRefusal(error: unknown): boolean {
  return error instanceof ApiError && error.status >= 400 && error.status < 500;
}

function objectIn(text: string): object | undefined {
  try {
    const value = decode(text);
    return typeof value === "object" && value !== null ? value : undefined;
  } catch {
    return undefined;
  }
}

export type Query = Record<string, string | number | undefined>;

export function get(path: string, query: Query = {}): Request {
  return { method: "GET", path: withQuery(path, query) };
}

export function withQuery(path: string, query: Query): string {
  const given = Object.entries(query).filter(([, value]) => value !== undefined);
  const search = new URLSearchParams(given.map(([name, value]): [string, string] => [name, String(value)])).toString();
  return search ? `${path}?${search}` : path;
}

const PAGE_SIZE = 200;

export interface Page<Item> {
  items: Item[];
  next?: string | null;
}

/** Requests each page when the previous one is used up. A page may be empty without being the last. */
export async function* paged<Item, Result>(
  read: (paging: Query) => Promise<Page<Item>>,
  convert: (item: Item) => Result,
): AsyncGenerator<Result, void> {
  let cursor: string | undefined;
  do {
    const page = await read({ limit: PAGE_SIZE, cursor });
    for (const item of page.items) yield convert(item);
    cursor = page.next ?? undefined;
  } while (cursor);
}
