// Bounds a call by a timeout and by its caller's signal.

import { TimeoutError, ValidationError } from "../model/errors.js";
import { Countdown, type Duration, limitMs, startTimer } from "../model/time.js";

/** The options that every call of a client takes. */
export interface CallOptions {
  /**
   * Bounds the whole call, retries included, or each page of a list. `Infinity` removes the bound. By default it is the
   * client's `timeout`, which does not end the transfer of a file that keeps moving.
   */
  timeout?: Duration | undefined;
  /** Ends the call, which rejects with the signal's reason. */
  signal?: AbortSignal | undefined;
}

// A timer that is this late shows that the event loop was blocked.
const BLOCKED_MS = 500;

export const CALL_OPTIONS = ["timeout", "signal"] as const;

/** The signal of one call. An `AbortController` would take a quarter of a shared enqueue's CPU time. */
export class CallSignal {
  readonly listeners = new Set<() => void>();
  aborted = false;
  reason: unknown;

  abort(reason: unknown): void {
    if (this.aborted) return;
    this.aborted = true;
    this.reason = reason;
    for (const listener of this.listeners) listener();
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.reason;
  }

  /** Another copy of the package does not recognise this class, and treats its objects as `AbortSignal`s. */
  addEventListener(_type: "abort", listener: () => void): void {
    this.listeners.add(listener);
  }
}

export type Signal = AbortSignal | CallSignal;

/** What the requests of one call share. */
export interface Scope {
  readonly signal: Signal;
  /** Why the call has not finished yet, for the message of its timeout. */
  obstacle?: string | undefined;
  /** Set while a try waits for a name's lookup. It explains a timeout that has no other obstacle. */
  lookup?: string | undefined;
  /** Set while the call waits for the server. It becomes the cause of its timeout. */
  outage?: Error | undefined;
  /** The call's timer, unless the caller has set a `timeout`. A transfer restarts it as it moves. */
  readonly defaultTimer?: Countdown | undefined;
}

const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/** A signal gets one real listener, because Node.js searches all its listeners to add or remove one. */
function listenersOf(signal: AbortSignal): Set<() => void> {
  return listeners.getOrInsertComputed(signal, () => {
    const all = new Set<() => void>();
    signal.addEventListener("abort", () => all.forEach((each) => each()), { once: true });
    return all;
  });
}

/** Calls `listener` when the signal is aborted, and returns a function that removes it. */
export function onAbort(signal: Signal, listener: () => void): () => void {
  const all = signal instanceof CallSignal ? signal.listeners : listenersOf(signal);
  all.add(listener);
  return () => void all.delete(listener);
}

export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal !== undefined && typeof (signal as Partial<AbortSignal> | null)?.throwIfAborted !== "function") {
    throw new ValidationError("signal must be an AbortSignal");
  }
}

/** Waits for `work`, but resolves with nothing after `delayMs`, and rejects with the signal's reason. */
export async function within<T>(delayMs: number, work: Promise<T>, signal?: Signal): Promise<T | void> {
  signal?.throwIfAborted();
  const { promise, resolve, reject } = Promise.withResolvers<T | void>();
  const cancel = startTimer(delayMs, resolve);
  const forget = signal && onAbort(signal, () => reject(signal.reason));
  work.then(resolve, reject);
  return promise.finally(cancel).finally(forget);
}

/** Waits, or rejects with the signal's reason. */
export function pause(delayMs: number, signal: Signal): Promise<void> {
  return within(delayMs, new Promise<void>(() => undefined), signal);
}

/** `lateMs` is how long after its time the call's timer has run. */
function timeoutError(timeoutMs: number, lateMs: number, { obstacle, lookup, outage }: Scope): TimeoutError {
  const heading = `timed out after ${timeoutMs} ms`;
  if (obstacle === undefined && lateMs >= BLOCKED_MS) {
    return new TimeoutError(`${heading}: this process's event loop was blocked for at least ${Math.floor(lateMs)} ms`);
  }
  const reason = obstacle ?? lookup ?? "there was no complete answer";
  return new TimeoutError(`${heading}: ${reason}`, outage && { cause: outage });
}

/**
 * Starts `work` at once. At the timeout, the caller's abort or that of one of the `others`, it aborts the scope and rejects,
 * even if `work` goes on.
 */
export function bounded<T>(
  options: CallOptions,
  defaultMs: number,
  work: (scope: Scope) => Promise<T>,
  others: readonly Signal[] = [],
): Promise<T> {
  return new Promise((resolve, reject) => {
    const { signal, timeout } = options;
    const timeoutMs = timeout === undefined ? defaultMs : limitMs("timeout", timeout);
    checkSignal(signal);
    const signals = signal ? [signal, ...others] : others;
    for (const each of signals) each.throwIfAborted();

    const own = new CallSignal();
    const timer: Countdown = new Countdown(timeoutMs, () => abort(timeoutError(timeoutMs, timer.lateMs, scope)));
    const scope: Scope = { signal: own, defaultTimer: timeout === undefined ? timer : undefined };
    const running = work(scope);
    const finish = () => {
      timer.end();
      for (const forget of forgets) forget();
    };
    const abort = (reason: Error) => {
      finish();
      reject(reason);
      own.abort(reason);
    };
    timer.restart();
    const forgets = signals.map((each) => onAbort(each, () => abort(each.reason as Error)));
    // `finally` would make three promises.
    running.then(finish, finish);
    running.then(resolve, reject);
  });
}
