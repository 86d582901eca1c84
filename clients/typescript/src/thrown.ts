// Describes whatever was thrown, which need not be an `Error`.

const MAX_CAUSES = 5;
export const CAUSED_BY = "\ncaused by ";

/** The message of whatever was thrown. */
export function messageOf(error: unknown): string {
  try {
    const message = (error as { message?: unknown } | null | undefined)?.message;
    if (typeof message === "string") return message;
    return typeof error === "string" ? error : (JSON.stringify(error) ?? String(error));
  } catch {
    return "an error that cannot be printed";
  }
}

export function nameOf(error: unknown): string {
  const { name, constructor } = Object(error) as { name?: unknown; constructor?: { name: string } };
  if (typeof name !== "string" || !name) return "Error";
  // A subclass that sets no name inherits this one.
  return name === "Error" ? constructor?.name || name : name;
}

/** The stacks of an error and its causes. Other properties are left out: those of HTTP clients hold credentials. */
export function traceOf(error: unknown): string {
  const stacks = [];
  try {
    for (let cause = error; stacks.length === 0 || (cause !== undefined && stacks.length < MAX_CAUSES);) {
      const link = Object(cause) as { stack?: unknown; cause?: unknown };
      stacks.push(typeof link.stack === "string" ? link.stack : messageOf(cause));
      cause = link.cause;
    }
  } catch {
    stacks.push(messageOf(error));
  }
  return stacks.join(CAUSED_BY);
}

/** Whether the error or one of its causes matches. */
export function hasCause(error: unknown, matches: (cause: unknown) => boolean, depth = MAX_CAUSES): boolean {
  try {
    return matches(error) || (depth > 1 && hasCause((error as Error | undefined)?.cause, matches, depth - 1));
  } catch {
    return false;
  }
}

/** What is safe to print of an error, and to send to another process. */
export type Summary = Record<"name" | "message" | "stack", string>;

export function summarize(error: unknown): Summary {
  const texts = { message: messageOf(error), stack: traceOf(error) };
  try {
    return { name: nameOf(error), ...texts };
  } catch {
    return { name: "Error", ...texts };
  }
}

export function revive({ name, message, stack }: Summary): Error {
  return Object.assign(new Error(message), { name, stack });
}
