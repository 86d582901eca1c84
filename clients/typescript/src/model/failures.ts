// The errors that a handler throws to fail its job.

import { brand } from "../runtime/copies.js";
import { refuseUnknown } from "./errors.js";
import { type Duration, milliseconds } from "./time.js";

export interface FailureOptions {
  /** For programs, and for grouping failures. */
  code?: string | undefined;
  /** Any JSON, saved with the failure. */
  details?: unknown;
  cause?: unknown;
}

/**
 * Throw this when the job itself is at fault, so that another attempt would not help.
 *
 * The failure is final, except in a job queue (`jobs/NAME`) while attempts are left.
 */
export class BusinessError extends Error {
  override name = "BusinessError";
  readonly code: string | undefined;
  readonly details: unknown;

  constructor(message: string, options: FailureOptions = {}) {
    super(message, options);
    refuseUnknown(options, ["code", "details", "cause"]);
    this.code = options.code;
    this.details = options.details;
  }
}

/** Fails the attempt as any other error does, but with your own code, details or delay before the retry. */
export class SystemError extends Error {
  override name = "SystemError";
  readonly code: string | undefined;
  readonly details: unknown;
  readonly retryAfterMs: number | undefined;

  constructor(message: string, options: FailureOptions & { retryAfter?: Duration | undefined } = {}) {
    super(message, options);
    refuseUnknown(options, ["code", "details", "cause", "retryAfter"]);
    this.code = options.code;
    this.details = options.details;
    this.retryAfterMs = options.retryAfter === undefined ? undefined : milliseconds("retryAfter", options.retryAfter);
  }
}

/** A try of a step did not finish within the step's `timeout`. Its code is `step-timeout`. */
export class StepTimeoutError extends SystemError {
  override name = "StepTimeoutError";

  constructor(message: string) {
    super(message, { code: "step-timeout" });
  }
}

brand({ BusinessError, StepTimeoutError, SystemError });
