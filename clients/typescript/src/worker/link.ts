import type { Scope } from "../bounds.js";
import { ActaError, ApiError, AttachmentError, LeaseLostError, ShutdownError, UnavailableError } from "../errors.js";
import type { Http, Reply, Request } from "../http.js";
import type { Logger } from "../logger.js";

// An internal error that a request itself causes would otherwise hold up its job for ever.
const MAX_TRIES_AFTER_INTERNAL_ERROR = 8;

/** A worker's requests. They are retried until it has stopped: an outage must not fail a job or discard its result. */
export class Link {
  readonly logger: Logger;
  /** The handlers that the worker has abandoned, and that have not returned. */
  stuckHandlers = 0;
  readonly #http: Http;
  readonly #lifetime = new AbortController();
  readonly #scope: Scope = { signal: this.#lifetime.signal };
  #reached: boolean;

  constructor(
    http: Http,
    readonly queue: string,
    readonly robot: string,
    reached = false,
  ) {
    this.#reached = reached;
    this.#http = http;
    this.logger = http.logger;
  }

  get closed(): boolean {
    return this.#lifetime.signal.aborted;
  }

  /** Aborted when the worker has stopped. */
  get lifetime(): AbortSignal {
    return this.#lifetime.signal;
  }

  async send<Body>(request: Request, scope = this.#scope): Promise<Reply<Body>> {
    const reply = await this.#http.send<Body>({ ...request, retry: request.retry ?? this.#retry }, scope);
    this.#reached = true;
    return reply;
  }

  /** A wrong URL or CA is an error at the start. Later, the same symptoms come from a proxy or a deployment, and pass. */
  mayPass(error: ActaError): boolean {
    if (error instanceof UnavailableError) return true;
    if (!this.#reached || error instanceof LeaseLostError || error instanceof AttachmentError) return false;
    return (
      !(error instanceof ApiError) || error.status >= 500 || (error.code === "unexpected" && !isRefusedBody(error))
    );
  }

  /** Ends the requests that have no scope of their own. */
  close(): void {
    this.#lifetime.abort(new ShutdownError("the worker has stopped"));
  }

  readonly #retry = (error: ActaError, tries: number): boolean => {
    const isInternal = error instanceof ApiError && error.code === "internal";
    return this.mayPass(error) && !(isInternal && tries >= MAX_TRIES_AFTER_INTERNAL_ERROR);
  };
}

export function isRefusedBody(error: unknown): boolean {
  return error instanceof ApiError && (error.status === 400 || error.status === 413);
}

export const NO_RETRY = (): boolean => false;
