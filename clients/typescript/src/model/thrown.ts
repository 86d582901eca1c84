// Describes whatever was thrown, which need not be an `Error`.

const MAX_CAUSES = 5;
export const CAUSED_BY = "\ncaused by ";

let peeks = 0;

/** Marks this package's own look at an error, which must not halt a run as the handler's look at a stand-in does. */
export function peek<T>(look: () => T): T {
  peeks++;
  try {
    return look();
  } finally {
    peeks--;
  }
}

export function isPeeking(): boolean {
  return peeks > 0;
}

/** The result of `work`, or `otherwise` if it throws. Even a look at an error may, because its getters can. */
export function orElse<T>(work: () => T, otherwise: T): T {
  try {
    return work();
  } catch {
    return otherwise;
  }
}

/** The message of whatever was thrown. */
export function messageOf(error: unknown): string {
  try {
    const message = peek(() => (error as { message?: unknown } | null | undefined)?.message);
    if (typeof message === "string") return message;
    return typeof error === "string" ? error : peek(() => JSON.stringify(error) ?? String(error));
  } catch {
    return "an error that cannot be printed";
  }
}

export function nameOf(error: unknown): string {
  const given = Object(error) as { name?: unknown; constructor?: { name: string } };
  const [name, constructor] = peek(() => [given.name, given.constructor] as const);
  if (typeof name !== "string" || !name) return "Error";
  // A subclass that sets no name inherits this one.
  return name === "Error" ? constructor?.name || name : name;
}

/** The stacks of an error and its causes. Other properties are left out: those of HTTP clients hold credentials. */
export function traceOf(error: unknown): string {
  const stackOf = (cause: unknown) => {
    const stack = peek(() => orElse(() => (Object(cause) as { stack?: unknown }).stack, undefined));
    return typeof stack === "string" ? stack : messageOf(cause);
  };
  return causesOf(error).map(stackOf).join(CAUSED_BY);
}

/** The error, followed by its causes. */
export function causesOf(error: unknown): unknown[] {
  const causes = [error];
  while (causes.length < MAX_CAUSES) {
    const cause = peek(() => orElse(() => (causes.at(-1) as Error | null | undefined)?.cause, undefined));
    if (cause === undefined) break;
    causes.push(cause);
  }
  return causes;
}

/** Whether the error or one of its causes matches. */
export function hasCause(error: unknown, matches: (cause: unknown) => boolean): boolean {
  return orElse(() => causesOf(error).some(matches), false);
}

/** What is safe to print of an error, and to send to another process. */
export type Summary = Record<"name" | "message" | "stack", string>;

export function summarize(error: unknown): Summary {
  return { name: orElse(() => nameOf(error), "Error"), message: messageOf(error), stack: traceOf(error) };
}

export function revive({ name, message, stack }: Summary): Error {
  return Object.assign(new Error(message), { name, stack });
}
