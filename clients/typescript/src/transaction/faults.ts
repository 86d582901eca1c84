// Recognises the errors of a transaction for which the job is not to blame.

import { causesOf, orElse, peek } from "../model/thrown.js";
import { refusalOf } from "./connection.js";

const CONFLICT = /^(40001|40P01|P2034)$/;
// PostgreSQL's SQLSTATEs, and the codes of postgres.js and Prisma.
const CONNECTION = /^(08[\dA-Z]{3}|57P0[1-3]|CONNECTION_(CLOSED|DESTROYED)|P1017)$/;
const SOCKET = /^(ECONNRESET|ECONNREFUSED|EPIPE|ETIMEDOUT|P1001)$/;

function statesOf(error: unknown): string[] {
  return peek(() => orElse(() => causesOf(error).flatMap((cause) => refusalOf(cause)?.state ?? []), []));
}

/** A serialization failure or a deadlock. */
export function isConflict(error: unknown): boolean {
  return statesOf(error).some((state) => CONFLICT.test(state));
}

export function isCancel(error: unknown): boolean {
  return statesOf(error).includes("ACTA9");
}

/**
 * Whether the error says that a connection to a database is lost. The error of a socket says so only if `isOwn`, which
 * means that a statement of this package has thrown it. pg gives no code for a connection that it has found dead, so an
 * error without one counts too if the connection `hasAnswered` before.
 */
export function isConnectionError(error: unknown, { isOwn = false, hasAnswered = false } = {}): boolean {
  const states = statesOf(error);
  if (states.length === 0) return hasAnswered && (error as object | undefined)?.constructor === Error;
  return states.some((state) => CONNECTION.test(state) || (isOwn && SOCKET.test(state)));
}

/** Whether a client of pg has lost its connection. One that the application has closed does not count. */
export function isBroken(driver: unknown): boolean {
  return (driver as { _queryable?: unknown } | undefined)?._queryable === false;
}
