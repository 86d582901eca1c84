// Turns the first termination signal into a graceful stop of all running workers.

import { constants } from "node:os";
import { shared } from "../runtime/copies.js";
import { clearInterval, performance, setImmediate, setInterval, setTimeout } from "../runtime/timers.js";
import { isIdleServer, watchReaction, watchResponses } from "./lingering.js";

const SIGNALS: NodeJS.Signals[] =
  process.platform === "win32" ? ["SIGINT", "SIGTERM", "SIGBREAK"] : ["SIGINT", "SIGTERM"];
// Under `npm start`, Ctrl+C arrives twice: from the terminal and from npm.
const ECHO_MS = 500;
// How long a program gets for its own clean-up after its workers have stopped.
const EXIT_MS = 5000;
const EXIT_CHECK_MS = 25;

// How much later than its child this process may get a signal that was sent to both.
const SPREAD_MS = 2000;
// The exit codes of a shell or a JVM after SIGINT and SIGTERM.
export const SIGNAL_CODES: unknown[] = [130, 143];

/** What a stopping worker has done with its running jobs. With `grace: "none"` it drops them, even if there are none. */
export type JobsAtStop = "none" | "awaited" | "dropped";

interface Received {
  signal: NodeJS.Signals;
  atMs: number;
  isOursAlone: boolean;
  /** Whether the program may still be working after its workers have stopped. */
  needsTime?: boolean;
  /** Whether handlers and web requests need not finish. */
  isHurried?: boolean;
}

interface State {
  stops: Set<() => void>;
  onSignal: typeof onSignal;
  received?: Received | undefined;
}

// Copies of the package share one listener. Otherwise each would take the other's listener for the program's own, and
// neither would end the process.
const state = shared<State>("signals", () => ({ stops: new Set(), onSignal }));
const { stops } = state;

/**
 * Calls `stop` at a signal, after which the process has `limitMs` to end. Returns a function that the worker's `run`
 * must await last of all.
 */
export function stopOnSignal(stop: () => void, limitMs: number): (jobs: JobsAtStop) => Promise<void> {
  // First in line, to count the program's listeners before those added with `once` are gone.
  if (stops.size === 0) for (const signal of SIGNALS) process.prependListener(signal, state.onSignal);
  stops.add(stop);
  watchResponses();
  if (state.received) stop();
  return async (jobs) => {
    const { received } = state;
    stops.delete(stop);
    const isLast = stops.size === 0;
    if (isLast) {
      unlisten();
      state.received = undefined;
    }
    if (!received?.isOursAlone) return;
    // A handler may have left work behind, such as a request that it has not awaited.
    received.needsTime ||= jobs === "awaited";
    received.isHurried ||= jobs === "dropped";
    await watchReaction((hasBegunWork) => {
      received.needsTime ||= hasBegunWork;
      if (isLast) raiseWhenDone(received, Math.min(performance.now() + EXIT_MS, received.atMs + limitMs));
    });
  };
}

/**
 * Listening has kept the signal from ending the process. If something else keeps that alive, such as a web server, and
 * the program has no listener of its own, the signal must still end it. Nothing of the workers may be open by now.
 */
function raiseWhenDone(received: Received, endMs: number): void {
  const check = () => {
    const isDone = !received.needsTime && (received.isHurried || isIdleServer());
    if (!isDone && performance.now() < endMs) return;
    clearInterval(timer);
    raise(received.signal);
  };
  // A timer that is due runs even in the event loop's last turn. Its immediate runs only if something else keeps the loop
  // going, and at the latest when the next interval wakes that.
  const timer = setInterval(() => setImmediate(check).unref(), EXIT_CHECK_MS).unref();
}

/** Whether this is the error of a program that a termination signal has ended. */
export function isTermination(error: unknown): boolean {
  // `execFile` reports `code`, and `execFileSync` `status`. They set `killed` if the signal was their own.
  const { signal, code, status, killed } = error as Record<string, unknown>;
  return !killed && (SIGNALS.includes(signal as NodeJS.Signals) || SIGNAL_CODES.includes(status ?? code));
}

export function hasReceivedSignal(): boolean {
  return state.received !== undefined;
}

/** Lets the listeners hear a signal that the kernel has delivered. Only the second immediate is sure to follow a poll. */
export function hearSignals(): Promise<void> {
  return new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
}

/** Whether the worker stops too, after a signal has ended a job's program, as under systemd. */
export async function stopsSoon(pool: { readonly isStopping: boolean }): Promise<boolean> {
  const endMs = performance.now() + SPREAD_MS;
  while (!pool.isStopping && performance.now() < endMs) await new Promise((resume) => setTimeout(resume, 10));
  return pool.isStopping;
}

/** In a child: a signal that reaches the whole service is left to the parent, which gives the job its grace period. */
export function ignoreSignals(): void {
  for (const signal of SIGNALS) process.on(signal, () => undefined);
}

function onSignal(signal: NodeJS.Signals): void {
  const isOursAlone = process.listenerCount(signal) === 1;
  if (!state.received) {
    state.received = { signal, atMs: performance.now(), isOursAlone };
    for (const stop of stops) stop();
  } else if (isOursAlone && performance.now() - state.received.atMs > ECHO_MS) {
    unlisten();
    raise(signal);
  }
}

function unlisten(): void {
  for (const signal of SIGNALS) process.off(signal, state.onSignal);
}

function raise(signal: NodeJS.Signals): void {
  // The first process of a container ignores a signal for which it has no listener.
  if (process.pid === 1) process.exit(128 + constants.signals[signal]);
  // Windows can listen for SIGBREAK, but not send it.
  process.kill(process.pid, signal === "SIGBREAK" ? "SIGTERM" : signal);
}
