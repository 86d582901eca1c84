// The ledger's rules for names. They are checked here too, because an outbox would report a fault only after the commit.

import { randomUUID } from "node:crypto";
import { ValidationError } from "./errors.js";

const NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,99}$/;
const ID = /^[A-Za-z0-9_-][A-Za-z0-9._-]{0,199}$/;
const CONTROL = /\p{Cc}/u;
const MAX_LABEL_BYTES = 512;
// As ids, these would select other routes.
const ROUTES = ["bulk", "export"];
const KINDS = new Map([
  ["jobs", "jobs"],
  ["queues", "jobs"],
  ["transactions", "transactions"],
  ["plain", "plain"],
]);

export function checkName(what: string, value: unknown): string {
  if (typeof value === "string" && NAME.test(value)) return value;
  throw new ValidationError(
    `${what} must be 1 to 100 letters, digits, dots, underscores or hyphens, starting with a letter or digit`,
  );
}

export function isLabel(value: unknown, mostBytes = MAX_LABEL_BYTES): value is string {
  return (
    typeof value === "string" &&
    value !== "" &&
    Buffer.byteLength(value) <= mostBytes &&
    !CONTROL.test(value) &&
    value.isWellFormed()
  );
}

export function checkLabel(what: string, value: unknown, mostBytes = MAX_LABEL_BYTES): string {
  if (isLabel(value, mostBytes)) return value;
  throw new ValidationError(`${what} must be a string of 1 to ${mostBytes} bytes without control characters`);
}

export function isId(text: string): boolean {
  return ID.test(text) && !ROUTES.includes(text);
}

export function checkId(what: string, value: unknown): string {
  if (typeof value === "string" && ID.test(value)) return value;
  throw new ValidationError(
    `${what} must be a job's id, or an object with one; a job that went through an outbox has none`,
  );
}

export function checkInteger(what: string, value: unknown, least: number, most: number): number {
  if (typeof value === "number" && Number.isInteger(value) && value >= least && value <= most) return value;
  throw new ValidationError(`${what} must be an integer from ${least} to ${most}`);
}

export function checkFlag(what: string, value: unknown): boolean {
  if (typeof value === "boolean") return value;
  throw new ValidationError(`${what} must be true or false`);
}

export function checkChoice<T extends string>(what: string, value: unknown, choices: readonly T[]): T {
  if (choices.includes(value as T)) return value as T;
  throw new ValidationError(`${what} must be one of ${choices.join(", ")}`);
}

/** A queue's qualified name. A bare name is a transaction queue, although the SQL interface would read it as a plain one. */
export function qualify(queue: string): string {
  if (typeof queue !== "string" || !queue.includes("/")) return `transactions/${checkName("a queue's name", queue)}`;
  const slash = queue.indexOf("/");
  const kind = KINDS.get(queue.slice(0, slash));
  if (!kind)
    throw new ValidationError(
      `invalid queue ${JSON.stringify(queue)}; write jobs/NAME, transactions/NAME or plain/NAME`,
    );
  return `${kind}/${checkName("a queue's name", queue.slice(slash + 1))}`;
}

/** Takes names as the user gave them. The server then refuses a bare one if only a queue of another kind has it. */
export function bareNamesHeader(...queues: (string | undefined)[]): Record<string, string> | undefined {
  const bare = queues.filter((queue) => queue?.includes("/") === false);
  return bare.length > 0 ? { "acta-bare-names": bare.join() } : undefined;
}

export function idOf(job: string | { readonly id: string }): string {
  return checkId("the job", typeof job === "string" ? job : (job as { id?: unknown } | undefined)?.id);
}

export function jobPath(job: string | { readonly id: string }): string {
  const id = idOf(job);
  if (ROUTES.includes(id)) throw new ValidationError(`${id} is not a job's id`);
  return `/jobs/${id}`;
}

/** The idempotency key of a request that adds jobs. The server stores keys of exactly this form in time order. */
export function newEnqueueKey(): string {
  // A test's clock may be negative, fractional or invalid.
  const nowMs = Math.trunc(Math.abs(Date.now())) % 16 ** 12 || 0;
  // Cheaper than `randomBytes`, because Node.js draws many at once. A UUID's first and last groups are wholly random.
  const uuid = randomUUID();
  // V8 is slow to write a number beyond 32 bits in hexadecimal.
  const hex = (half: number) => half.toString(16).padStart(6, "0");
  return `acta-${hex((nowMs / 16 ** 6) | 0)}${hex(nowMs & 0xffffff)}-${uuid.slice(0, 8)}${uuid.slice(-12)}`;
}

/** An idempotency key as a header. It is escaped as by the Python client, so that both send the same for one key. */
export function keyHeader(key: string): string {
  const escaped = encodeURIComponent(checkLabel("idempotencyKey", key));
  return escaped.replace(/[!'()*]/g, (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`);
}
