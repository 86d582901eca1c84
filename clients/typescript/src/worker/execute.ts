// Calls a handler inside its middleware.

import { around } from "../hooks/middleware.js";
import { withTracing } from "../hooks/tracing.js";
import { withMetadata } from "../items/metadata.js";
import { Suspension } from "../model/errors.js";
import { messageOf } from "../model/thrown.js";
import { executeBatch } from "./batches/execute.js";
import type { Call } from "./call.js";
import type { Handler } from "./handlers.js";
import type { Run } from "./run.js";
import { createRun } from "./running-job.js";
import { asRoot } from "./waits/async-stack.js";

/** Resolves when each of the call's attempts has its outcome. It never rejects. */
export function execute(call: Call): Promise<void> {
  const cancelTimer = call.watchTimeout();
  // If a call of the client meets an outage, any running handler may have made that call, so each hears of it.
  const { outageListeners } = call.queueWorker.link.http;
  if (cancelTimer) outageListeners.add(call.noteOutage);
  const ended = call.route.batch
    ? withMetadata(undefined, () => executeBatch(call))
    : withMetadata(call.first.raw.metadata, () => executeOne(call));
  return cancelTimer ? ended.then(cancelTimer).then(() => void outageListeners.delete(call.noteOutage)) : ended;
}

async function executeOne(call: Call): Promise<void> {
  const run = createRun(call.first, call);
  const { handler, hooks, schema } = call.route;
  const work = () =>
    call.leavable(async () => {
      if (schema) await run.validate(schema);
      run.noteStart();
      try {
        const output = await asRoot(() => (handler as Handler)(run.job));
        run.noteReturn();
        return output;
      } catch (error) {
        run.raised = { error };
        throw error;
      }
    });
  const chain = { work, replace: (returned: unknown) => returned, recover: hideWaits(run) };
  let output;
  try {
    if (run.attempt.isInDoubt) await run.check();
    if (run.emitter) await run.emitter.flush();
    run.admit();
    output = await call.leavable(() => around(withTracing(hooks).handle, run.job, chain));
  } catch (error) {
    if (!run.wait || error !== run.wait.error) return run.fail(error);
  }
  return run.succeed(output);
}

/** A wait leaves the handler as an error, perhaps wrapped in another. Middleware must not take that for a failure. */
function hideWaits(run: Run): (error: unknown) => undefined {
  let verdict: "failed" | "waiting" | undefined;
  return (error) => {
    // A wait that began after an error did not cause it, and must not hide it.
    if (!run.wait || (verdict === "failed" && !(error instanceof Suspension))) {
      verdict = "failed";
      throw error;
    }
    if (verdict === "waiting" && !(error instanceof Suspension))
      run.queueWorker.link.logger.warn(`a hook failed after ${run.attempt.id} had begun to wait: ${messageOf(error)}`);
    verdict = "waiting";
  };
}
