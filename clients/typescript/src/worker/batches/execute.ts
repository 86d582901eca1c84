// Calls a batch handler inside its middleware, and gives each job its outcome.

import { around } from "../../hooks/middleware.js";
import { withTracing } from "../../hooks/tracing.js";
import { handled } from "../../items/batch.js";
import { ActaError } from "../../model/errors.js";
import type { Call } from "../call.js";
import type { BatchHandler } from "../handlers.js";
import { fromError, RELEASE, stopped } from "../outcome.js";
import type { Run, Wait } from "../run.js";
import { createRun } from "../running-job.js";
import { asRoot } from "../waits/async-stack.js";
import { isError, readResults, toError } from "./results.js";

const HOLDS_AT_ONCE = 16;

export async function executeBatch(call: Call): Promise<void> {
  const runs = await admit(call);
  if (runs.length === 0) return;
  let raised: Wait | undefined;
  let hasFailed = false;
  const recover = (error: unknown): unknown[] => {
    // With one job, the error may wrap that of its wait, as in a single handler.
    raised ??= runs.find(({ wait }) => wait && (wait.error === error || !(call.isShared || hasFailed)))?.wait;
    if (raised) return runs.map(() => undefined);
    hasFailed = true;
    throw error;
  };
  const cutShort = new Map<Run, Wait>();
  const chain = { work: () => call.leavable(() => callHandler(call, runs, cutShort)), replace, recover };
  let results: unknown[];
  try {
    const hooks = withTracing(call.route.hooks).handleBatch;
    results = await call.leavable(() => around(hooks, jobsOf(runs), chain)).catch(recover);
    if (results.length !== runs.length) throw new ActaError("a handleBatch hook has changed the number of results");
  } catch (error) {
    return failTogether(call, runs, error);
  }
  if (raised) return waitTogether(runs, raised);

  const interrupted = new Set(
    call.isShared && call.stopReason ? runs.filter((run, at) => isError(results[at]) && !cutShort.has(run)) : [],
  );
  const ends = runs.map(async (run, index) => {
    if (cutShort.has(run)) return;
    if (!isError(results[index])) await run.succeed(results[index]);
    else if (!interrupted.has(run)) await run.fail(results[index]);
  });
  if (interrupted.size > 0) ends.push(failTogether(call, [...interrupted], call.stopReason));
  for (const [wait, affected] of Map.groupBy(cutShort.keys(), (run) => cutShort.get(run) as Wait))
    ends.push(waitTogether(affected, wait));
  await Promise.all(ends);
}

/** Ends the jobs that must not run, and returns the others. */
async function admit(call: Call): Promise<Run[]> {
  const runs = [];
  for (const attempt of call.attempts) {
    const run = createRun(attempt, call);
    try {
      if (attempt.isInDoubt) await call.queueWorker.leases.renew(call.attempts, { onOutage: call.noteOutage });
      if (run.emitter) await run.emitter.flush();
      run.admit();
      runs.push(run);
    } catch (error) {
      await (run.wait ? run.end(run.wait.outcome) : run.fail(error));
    }
  }
  return runs;
}

/** Frozen, because results go by position: sorting it in place would give them to the wrong jobs. */
function jobsOf(runs: Run[]) {
  return Object.freeze(runs.map(({ job }) => job));
}

/**
 * A job with an invalid payload fails alone, and the handler does not get it. `cutShort` gets the jobs whose result is
 * the error of another job's wait, as from a `catch` around the whole handler. Those have not failed.
 */
async function callHandler(call: Call, runs: Run[], cutShort: Map<Run, Wait>): Promise<unknown[]> {
  const { handler, schema } = call.route;
  const results = new Map<Run, unknown>();
  if (schema) await Promise.all(runs.map((run) => run.validate(schema).catch((why) => results.set(run, toError(why)))));
  const valid = runs.filter((run) => !results.has(run));
  if (valid.length > 0) {
    const batch = {
      get signal() {
        return call.signal;
      },
    };
    for (const run of valid) run.noteStart();
    const returned = await noteRaised(valid, () => (handler as BatchHandler)(jobsOf(valid), batch));
    // A job whose own promise has rejected is settled only with the rest of the batch. Nothing else may await that
    // promise, or its steps would be detached.
    const watch = (entry: unknown, index: number) =>
      entry instanceof Promise ? handled(noteRaised(valid.slice(index, index + 1), () => entry)) : entry;
    const watched = Array.isArray(returned) ? returned.map(watch) : returned;
    const entries = await readResults("the batch handler", watched, valid.length);
    const waits = valid.flatMap(({ wait }) => wait ?? []);
    for (const [index, run] of valid.entries()) {
      if (!isError(entries[index])) run.noteReturn();
      if (run.wait) continue;
      const wait = waits.find(({ error }) => error === entries[index]);
      if (wait) cutShort.set(run, wait);
      else results.set(run, entries[index]);
    }
  }
  return runs.map((run) => results.get(run));
}

async function noteRaised(runs: Run[], work: () => unknown): Promise<unknown> {
  try {
    return await asRoot(work);
  } catch (error) {
    for (const run of runs) run.raised = { error };
    throw error;
  }
}

/** A hook that maps every entry, as to compress it, must not turn a failure into an output. */
async function replace(returned: unknown, results: unknown[]): Promise<unknown[]> {
  const entries = await readResults("a handleBatch hook", returned, results.length);
  return entries.map((entry, index) => (isError(results[index]) && !isError(entry) ? results[index] : entry));
}

async function failTogether(call: Call, runs: Run[], error: unknown): Promise<void> {
  if (!call.isShared) return runs[0]?.fail(error);
  const outcome = call.stopReason ? stopped(call.stopReason) : fromError(error);
  await Promise.all(runs.map((run) => run.end(outcome, error, true)));
}

/**
 * One job's wait has ended the call. A hold applies to the others too. Any other wait concerns only that job, so the
 * others are released.
 */
async function waitTogether(runs: Run[], { outcome, hold }: Wait): Promise<void> {
  // The other jobs may be in other partitions of the limit.
  for (const others = runs.filter(({ wait }) => !wait); hold?.isGranted && others.length > 0;) {
    const { until, limit } = hold;
    await Promise.allSettled(others.splice(0, HOLDS_AT_ONCE).map(({ job }) => job.holdLimit(until, { limit })));
  }
  await Promise.all(runs.map((run) => (hold ? run.end(outcome) : run.end(RELEASE, undefined, true))));
}
