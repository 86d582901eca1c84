// What a worker and its child processes tell each other.

import type { Summary } from "../../model/thrown.js";
import type { Wire } from "../../model/wire.js";
import type { StartFailure } from "../../private-server/launcher.js";
import type { Address } from "../../transport/transport.js";
import type { Outcome } from "../outcome.js";

/** Set in a child until it has loaded its worker. It names the variable that marks the child's descendants. */
export const LOADING_VARIABLE = "ACTA_CHILD_LOADING";

export interface Load {
  kind: "load";
  module: string;
  /** Whether the module is the program that the parent runs. */
  isProgram: boolean;
  queue: string;
  robot: string;
  /** The names of the worker's handlers, as `Handlers` describes them. */
  handlers: string;
  reportsMemory: boolean;
  loan?: Loan;
}

/** The ledger of the worker's private server. */
export interface Loan {
  url: string;
  key: string;
}

export interface Start {
  kind: "start";
  queue: string;
  items: Wire<"ClaimedItem">[];
  /** The server's time. */
  nowMs: number;
  /** The id of the jobs' ledger. */
  ledger: string | undefined;
}

export interface Stop {
  kind: "stop";
  /** Set if only this job of a batch should stop. */
  id?: string;
  name: string;
  message: string;
}

export interface JobEnd {
  outcome: Outcome;
  thrown: Summary | undefined;
}

export interface Ended {
  kind: "ended";
  jobs: JobEnd[];
  hasTimedOut: boolean;
  memory: number;
  /** Whether an earlier job has left an uncaught error, after which the process cannot be trusted. */
  isDamaged: boolean;
}

export type Order =
  | Load
  | Start
  | Stop
  | { kind: "serverMoved"; address: Address | undefined }
  | { kind: "serverStarted"; failure: StartFailure | undefined }
  | { kind: "exit" };

export type Report =
  | { kind: "ready" }
  | { kind: "refused"; why: string }
  | { kind: "acknowledged" }
  | { kind: "needsServer" }
  | { kind: "outage"; waitedMs: number }
  | { kind: "step"; id: string; step: string | undefined }
  | { kind: "frozen"; frozenMs: number }
  | Ended;

/**
 * The `acta` wrapper distinguishes a report from the application's own messages, such as `ready` for a process manager.
 */
export function report(acta: Report, onSent?: (error: Error | null) => void): void {
  process.send?.({ acta }, undefined, undefined, onSent);
}
