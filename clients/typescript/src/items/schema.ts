// Validation through Standard Schema (https://standardschema.dev), which zod, valibot, ArkType and others implement.

import { type Issue, ValidationError } from "../model/errors.js";

/** The part of Standard Schema 1 that this package uses. */
export interface Schema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly validate: (value: unknown) => Verdict<Output> | Promise<Verdict<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

type Verdict<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

const MAX_ISSUES = 100;
const MAX_QUOTED_ISSUES = 5;
const WITHHELD = "its issues are left out because it is encrypted, so run its schema on it to see them";

export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === "function";
}

/** The validator's output in a box, or a promise of it only if the validator is asynchronous. Throws `ValidationError`. */
export function validate(
  schema: Schema,
  what: string,
  value: unknown,
  isEncrypted: boolean,
): { value: unknown } | Promise<{ value: unknown }> {
  const conclude = (verdict: Verdict<unknown>) => {
    if (!verdict.issues) return verdict;
    const issues = verdict.issues.slice(0, MAX_ISSUES).map(toIssue);
    // Validators quote values, and the message may be stored as a job's failure.
    if (isEncrypted) throw new ValidationError(`${what} is invalid; ${WITHHELD}`, issues);
    const quoted = issues
      .slice(0, MAX_QUOTED_ISSUES)
      .map(({ path, message }) => (path ? `${path}: ${message}` : message));
    throw new ValidationError(`${what} is invalid: ${quoted.join("; ")}`, issues);
  };
  const verdict = schema["~standard"].validate(value);
  return isThenable(verdict) ? Promise.resolve(verdict).then(conclude) : conclude(verdict);
}

function toIssue({ message, path = [] }: SchemaIssue): Issue {
  return { message, path: Array.from(path, (part) => String(typeof part === "object" ? part.key : part)).join(".") };
}
