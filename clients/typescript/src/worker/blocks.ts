// Measures how long the event loop stands still, and finds the call that blocks it. The other calls have lost that time
// through no fault of their own. The state is that of the module, because all workers of a thread share its loop.

import { createHook, executionAsyncResource } from "node:async_hooks";
import { performance } from "../runtime/timers.js";
import { MIN_DELAY_MS, newPulse, type Pulse, takeFrozenMs } from "./freezes.js";

/** What this module needs of an `Attempt`. */
interface BlockableAttempt {
  readonly hasEndedBadly: boolean;
  readonly plan: { wasInterrupted?: boolean };
}

/** What this module needs of a `Call`. */
interface BlockableCall {
  readonly serial: number;
  readonly attempts: readonly BlockableAttempt[];
  noteLostTime(how: "frozen" | "blocked", lostMs: number): void;
  endIfOverdue(): void;
}

/** Memory that standby threads share. A call is named by its serial number, and none by 0. */
export interface Blame {
  /** The call that is at fault if the loop is blocked now. */
  candidate: Int32Array;
  /** The candidate that a thread has seen blocking. A freeze of the whole process has no such witness. */
  witnessed: Int32Array;
  /** Tells a freeze from a block while a call is at fault. */
  pulse: Pulse;
}

export const sharedInteger = (): Int32Array => new Int32Array(new SharedArrayBuffer(4));
export const blame: Blame = { candidate: sharedInteger(), witnessed: sharedInteger(), pulse: newPulse() };

/** The calls with a timeout, including those in child processes. */
const watched = new Set<BlockableCall>();
/** The calls whose handlers run on this loop, including abandoned ones. */
const unfinished = new Set<BlockableCall>();
/** The call whose code is running, if that is known. */
let executing: BlockableCall | undefined;
let movedAtMs = 0;

/**
 * The calls that are followed beyond their first `await`. That slows every promise, so it is done only for a job whose
 * earlier claim ended badly.
 */
const traced = new Set<BlockableCall>();
const owners = new WeakMap<object, BlockableCall>();
const outerCalls: (BlockableCall | undefined)[] = [];
const tracer = createHook({
  init(_id, _type, _trigger, resource) {
    if (executing) owners.set(resource, executing);
  },
  before() {
    outerCalls.push(executing);
    switchTo(owners.get(executionAsyncResource()));
  },
  after: () => switchTo(outerCalls.pop()),
});

export function watchBlocks(call: BlockableCall): void {
  noteProgress();
  watched.add(call);
}

export function unwatchBlocks(call: BlockableCall): void {
  watched.delete(call);
  if (!traced.delete(call) || traced.size > 0) return;
  tracer.disable();
  outerCalls.length = 0;
  switchTo(undefined);
}

/** Runs the call's handler on this loop. `work` must not reject. */
export async function runAs(call: BlockableCall, work: () => Promise<void>): Promise<void> {
  const isTimed = watched.has(call);
  if (call.attempts.some(({ hasEndedBadly, plan }) => (isTimed ? hasEndedBadly : plan.wasInterrupted))) {
    traced.add(call);
    tracer.enable();
  }
  unfinished.add(call);
  switchTo(call);
  const ended = work();
  switchTo(undefined);
  await ended;
  unfinished.delete(call);
  switchTo(undefined);
}

/** Notes that the loop moves. If it had stood still, the calls hear of that. */
export function noteProgress(): void {
  const blockedMs = performance.now() - movedAtMs;
  movedAtMs += blockedMs;
  const witnessed = Atomics.exchange(blame.witnessed, 0, 0);
  if (blockedMs < MIN_DELAY_MS) {
    // The loop has run, so only the thread was held up.
    Atomics.store(blame.pulse.frozenMs, 0, 0);
    return;
  }
  const frozenMs = Math.min(takeFrozenMs(blame.pulse), blockedMs);
  for (const call of watched) {
    if (call === executing || call.serial === witnessed) {
      if (frozenMs > 0) call.noteLostTime("frozen", frozenMs);
      call.endIfOverdue();
    } else {
      call.noteLostTime("blocked", blockedMs);
    }
  }
}

function switchTo(call: BlockableCall | undefined): void {
  noteProgress();
  executing = call;
  const [only] = unfinished.size === 1 ? unfinished : [];
  Atomics.store(blame.candidate, 0, (executing ?? only)?.serial ?? 0);
}
