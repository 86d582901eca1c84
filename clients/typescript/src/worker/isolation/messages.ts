// What a worker and its child processes tell each other.

import { type ActaError, CancelledError, LeaseLostError, ShutdownError } from "../../errors.js";
import type { Wire } from "../../wire.js";
import type { Outcome } from "../outcome.js";

/** Set in a child until it has loaded its worker. */
export const LOADING_VARIABLE = "ACTA_CHILD_LOADING";

/** A timeout is not among them, because the child knows its deadline. */
export const STOP_REASONS: Partial<Record<string, new (message: string) => ActaError>> = {
  CancelledError,
  LeaseLostError,
  ShutdownError,
};

export interface Load {
  kind: "load";
  module: string;
  queue: string;
  robot: string;
  /** The names of the worker's handlers, as `Worker` describes them. */
  handlers: string;
  reportsMemory: boolean;
}

export interface Start {
  kind: "start";
  raw: Wire<"Item">;
  /** The server's time. */
  nowMs: number;
}

export interface Ended {
  kind: "ended";
  outcome: Outcome;
  isTerminated: boolean;
  memory: number;
  /** Whether an earlier job has left an uncaught error, after which the process cannot be trusted. */
  isDamaged: boolean;
}

export type Order = Load | Start | { kind: "stop"; name: string; message: string } | { kind: "exit" };

export type Report = { kind: "ready" } | { kind: "refused"; why: string } | { kind: "acknowledged" } | Ended;
