// What a worker leaves in its queues when it finds nothing more to claim.

import { dateOf, isFinished, type JobState } from "../model/job.js";
import type { Wire } from "../model/wire.js";

/** A queue at the time when a worker found nothing more to claim. Several queues are added up. */
export interface Remainder {
  /** The queue's jobs by state, if they could be counted. */
  states: Partial<Record<JobState, number>> | undefined;
  /** How many have not succeeded, failed or been cancelled, including those that other workers hold. */
  unfinished: number | undefined;
  /**
   * Why the last claim was empty, such as `empty`, `deferred` or `queue-paused`. It is `undecryptable` if the worker gave
   * up because it only got back jobs whose key it lacks.
   */
  reason: string;
  /** When that may change. */
  nextAt: Date | undefined;
  /** A description of each limit that was reached. */
  limits: string[];
  /** If the queue does not exist, the queues of other kinds with its name. */
  otherQueues: string[];
  /** A description of each pause or suspension that kept jobs from the worker. */
  suspensions: string[];
}

/**
 * A claim that was answered with status 204 has no verdict.
 *
 * @internal
 */
export function remainderOf(verdict: Partial<Wire<"Verdict">> = {}): Remainder {
  const { states, reason = "unknown", nextAt, limits = [], otherQueues = [], suspensions = [] } = verdict;
  return {
    states,
    unfinished:
      states && Object.entries(states).reduce((sum, [state, count]) => sum + (isFinished(state) ? 0 : count), 0),
    reason,
    nextAt: dateOf(nextAt),
    limits,
    otherQueues,
    suspensions,
  };
}

/** The reason is that of the first queue with unfinished jobs. */
export function addUp(one: Remainder, other: Remainder): Remainder {
  const states = { ...one.states };
  for (const [state, count] of Object.entries(other.states ?? {}) as [JobState, number][])
    states[state] = (states[state] ?? 0) + count;
  const areCounted = one.states && other.states;
  return {
    states: areCounted && states,
    unfinished: areCounted && (one.unfinished ?? 0) + (other.unfinished ?? 0),
    reason: one.unfinished === 0 && other.unfinished !== 0 ? other.reason : one.reason,
    nextAt: !one.nextAt || (other.nextAt && other.nextAt < one.nextAt) ? other.nextAt : one.nextAt,
    limits: [...one.limits, ...other.limits],
    otherQueues: [...one.otherQueues, ...other.otherQueues],
    suspensions: [...one.suspensions, ...other.suspensions],
  };
}

export function describe({ unfinished, reason, nextAt, limits, suspensions }: Remainder): string {
  const counts = unfinished === undefined ? "counts unavailable" : `${unfinished} unfinished`;
  const next = nextAt ? [`next at ${nextAt.toISOString()}`] : [];
  return [counts, `reason: ${reason}`, ...next, ...limits, ...suspensions].join("; ");
}
