import { brand } from "../runtime/copies.js";

/** The base of the errors that this package throws. */
export class ActaError extends Error {
  override name = "ActaError";
}

/** What a validator found wrong with a payload. */
export interface Issue {
  readonly message: string;
  /** Such as `lines.0.amount`; empty for the payload itself. */
  readonly path: string;
}

/** An argument or a payload is invalid. Nothing was sent or written. `issues` has a validator's findings. */
export class ValidationError extends ActaError {
  override name = "ValidationError";

  constructor(
    message: string,
    readonly issues: readonly Issue[] = [],
  ) {
    super(message);
  }
}

/** The server refused a request. `code` is for programs, such as `invalid` or `not-found`. */
export class ApiError extends ActaError {
  override name = "ApiError";

  constructor(
    detail: string,
    readonly status: number,
    readonly code: string,
    readonly field?: string,
  ) {
    super(field ? `${field}: ${detail}` : detail);
  }
}

/** The queue has reached its `maxBacklog`, and nothing was added. The client does not retry; you may, later. */
export class QueueFullError extends ApiError {
  override name = "QueueFullError";

  constructor(detail: string) {
    super(detail, 429, "queue-full");
  }
}

/**
 * The server did not answer a request that is not safe to repeat: `cancel`, `restart` or `retry`. It may have been
 * applied. So may an enqueue whose shared request lost its answer and could not be repeated.
 */
export class UnavailableError extends ActaError {
  override name = "UnavailableError";
}

/** A call did not finish within its `timeout`. A write may have been applied. */
export class TimeoutError extends ActaError {
  override name = "TimeoutError";
}

/** A job has no such file, a download is damaged or has an unsafe name, or a file became unreadable during its upload. */
export class AttachmentError extends ActaError {
  override name = "AttachmentError";
}

/** An encrypted value needs a key that the client lacks, or has been changed. */
export class DecryptionError extends ActaError {
  override name = "DecryptionError";

  constructor(
    message: string,
    readonly reason: "missing-key" | "damaged",
  ) {
    super(message);
  }
}

/** A reason of a job's `signal`: an operator has cancelled the job. */
export class CancelledError extends ActaError {
  override name = "CancelledError";
}

/** A reason of a job's `signal`: the job no longer belongs to this worker. Another may be running it. */
export class LeaseLostError extends ActaError {
  override name = "LeaseLostError";
}

/** A reason of a job's `signal`: the attempt has passed its timeout. */
export class AttemptTimeoutError extends ActaError {
  override name = "AttemptTimeoutError";
}

/** A reason of a job's `signal`: the worker is stopping, and its grace period has ended. */
export class ShutdownError extends ActaError {
  override name = "ShutdownError";
}

/**
 * Leaves a handler for a durable wait. The job waits even if the handler catches this.
 *
 * Other code in a `catch` or `finally` does run, so rethrow a `Suspension` first.
 */
export class Suspension extends ActaError {
  override name = "Suspension";
}

brand({
  ActaError,
  ApiError,
  AttachmentError,
  AttemptTimeoutError,
  CancelledError,
  DecryptionError,
  LeaseLostError,
  QueueFullError,
  ShutdownError,
  Suspension,
  TimeoutError,
  UnavailableError,
  ValidationError,
});

export function checkObject(value: unknown, what: string): asserts value is object {
  if (Object.prototype.toString.call(value) !== "[object Object]")
    throw new ValidationError(`${what} must be an object`);
}

/** Refuses anything but an object whose keys are all `known`. It never quotes a value, which could be a token. */
export function refuseUnknown(options: unknown, known: readonly string[], what = "the options"): void {
  checkObject(options, what);
  for (const name of Object.keys(options)) {
    if (!known.includes(name)) {
      throw new ValidationError(
        `unknown option ${JSON.stringify(name)} in ${what}; expected one of ${known.join(", ")}`,
      );
    }
  }
}
