// Marks the programs that handlers start, so that the private server can end them if this process is killed.

import { randomBytes } from "node:crypto";
import { shared } from "../runtime/copies.js";
import { lenders } from "./loan.js";

export const MARK_VARIABLE = "ACTA_WORKER_MARK";

export const MARK = shared("workerMark", () => randomBytes(16).toString("hex"));

/** Each program that this process starts from now on inherits the mark. */
export function markPrograms(): void {
  // An isolated handler's process keeps the mark of its worker.
  if (lenders.size === 0) process.env[MARK_VARIABLE] = MARK;
}
