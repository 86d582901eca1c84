import { createRequire } from "node:module";

const { Call } = createRequire(import.meta.url)("../dist/worker/call.js");

/**
 * Returns a function that moves a worker's clock forward for the running call of a job. A short timeout would end the
 * call too, but on a machine that stalls it is over before the handler starts.
 */
export function skippableTimeouts(context) {
  const { mock } = context.mock.method(Call.prototype, "watchTimeout");
  return (job, skippedMs) => {
    const { this: call, result: cancel } = mock.calls.findLast((watch) => watch.this.first.id === job.id);
    for (const attempt of call.attempts) {
      const nowMs = attempt.nowMs.bind(attempt);
      attempt.nowMs = () => nowMs() + skippedMs;
    }
    cancel();
    context.after(call.watchTimeout());
  };
}
