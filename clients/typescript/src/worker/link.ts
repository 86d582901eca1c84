import { randomBytes } from "node:crypto";
import { untraced } from "../hooks/opentelemetry.js";
import {
  ActaError,
  ApiError,
  AttachmentError,
  LeaseLostError,
  ShutdownError,
  UnavailableError,
} from "../model/errors.js";
import type { Wire } from "../model/wire.js";
import type { Scope } from "../runtime/bounds.js";
import type { Logger } from "../runtime/logger.js";
import type { Http, Reply, Request } from "../transport/http.js";

// An internal error that a request itself causes would otherwise hold up its job for ever.
const MAX_TRIES_AFTER_INTERNAL_ERROR = 8;

export type ReportOptions = Pick<Request, "retry" | "tryMs" | "firstTryMs">;

/** What the links of one worker share. */
interface WorkerState {
  /** Identifies this run of the worker to the ledger. */
  readonly id: string;
  readonly lifetime: AbortController;
  readonly graceMs: number;
  hasReachedServer: boolean;
  /** The handlers that the worker has abandoned, and that have not returned. */
  stuckHandlers: number;
  /** Set where handlers run for a pool of this process, and so not in a child or under the test kit. */
  pool?: { readonly isStopping: boolean };
  /** Hears that a job which has not started is held back. It is set only if the worker claims ahead. */
  onHeldBack?: () => void;
  /** When it last warned that it leaves a job for another worker, on the monotonic clock. */
  leftWarningAtMs?: number;
}

/** A worker's requests. They are retried until it has stopped: an outage must not fail a job or discard its result. */
export class Link {
  readonly logger: Logger;
  readonly #scope: Scope;

  static open(http: Http, queue: string, robot: string, { graceMs = Infinity, hasReachedServer = false } = {}): Link {
    const lifetime = new AbortController();
    const id = randomBytes(7).toString("hex").slice(1);
    return new Link(http, queue, robot, { id, lifetime, graceMs, hasReachedServer, stuckHandlers: 0 });
  }

  private constructor(
    readonly http: Http,
    readonly queue: string,
    readonly robot: string,
    readonly worker: WorkerState,
  ) {
    this.#scope = { signal: worker.lifetime.signal };
    this.logger = http.logger;
  }

  forQueue(queue: string): Link {
    return new Link(this.http, queue, this.robot, this.worker);
  }

  get closed(): boolean {
    return this.worker.lifetime.signal.aborted;
  }

  /** Whether the worker has prefetch or batches. */
  get claimsAhead(): boolean {
    return this.worker.onHeldBack !== undefined;
  }

  /** Aborted when the worker has stopped. */
  get lifetime(): AbortSignal {
    return this.worker.lifetime.signal;
  }

  async send<Body>(request: Request, scope = this.#scope): Promise<Reply<Body>> {
    const reply = await this.http.send<Body>({ ...request, retry: request.retry ?? this.#retry }, scope);
    // A starting worker reports deaths first. That must not decide whether it stops at a fault.
    this.worker.hasReachedServer ||= request.path !== "/workers/deaths";
    return reply;
  }

  /** For the worker's own requests, which belong to no job's trace and hold up no handler. */
  sendUntraced<Body>(request: Request, scope?: Scope): Promise<Reply<Body>> {
    return untraced(() => this.send<Body>({ onOutage: () => undefined, ...request }, scope));
  }

  /** Tells the ledger that these workers' processes have ended. */
  reportDeaths(workers: string[], options: ReportOptions, scope?: Scope): Promise<Reply<Wire<"TakenBack">>> {
    const body = JSON.stringify({ workers } satisfies Wire<"DeathsRequest">);
    const request: Request = { method: "POST", path: "/workers/deaths", body, ...options };
    return this.sendUntraced(request, scope);
  }

  /** Asks the server to answer this worker's long polls now. If that fails, they only take their usual time. */
  endPolls(scope: Scope): void {
    const headers = { "acta-worker": this.worker.id };
    const request: Request = { method: "POST", path: "/workers/stopping", body: "{}", headers, retry: NO_RETRY };
    this.sendUntraced(request, scope).catch(() => undefined);
  }

  /**
   * Whether the error may be temporary. A wrong URL or CA is an error at the start. Later, the same symptoms come from
   * a proxy or a deployment.
   */
  mayPass(error: ActaError): boolean {
    if (error instanceof UnavailableError) return true;
    if (!this.worker.hasReachedServer || error instanceof LeaseLostError || error instanceof AttachmentError)
      return false;
    return (
      !(error instanceof ApiError) || error.status >= 500 || (error.code === "unexpected" && !isRefusedBody(error))
    );
  }

  /** Ends the requests that have no scope of their own. */
  close(): void {
    this.worker.lifetime.abort(new ShutdownError("the worker has stopped"));
  }

  readonly #retry = (error: ActaError, tries: number): boolean => {
    const isInternal = error instanceof ApiError && error.code === "internal";
    return this.mayPass(error) && !(isInternal && tries >= MAX_TRIES_AFTER_INTERNAL_ERROR);
  };
}

export function isRefusedBody(error: unknown): boolean {
  return error instanceof ApiError && (error.status === 400 || error.status === 413);
}

/** Makes the results of a settle or a heartbeat tell what is held back. */
export const CLAIMS_AHEAD = { "acta-claims-ahead": "true" };

export const NO_RETRY = (): boolean => false;
