// Holds a job's limit for all workers.

import type { HoldOptions } from "../model/active-job.js";
import { ApiError, refuseUnknown, ValidationError } from "../model/errors.js";
import { checkName } from "../model/names.js";
import { formatMoment, moment, type Time } from "../model/time.js";
import { plain } from "./outcome.js";
import type { Journal } from "./waits/journal.js";

const MAX_HOLD_MS = 31 * 86_400_000;

/** Holds the limit, and snoozes the job for as long. `ofStep` is the limit of the step around the call. */
export async function holdLimit(journal: Journal, time: Time, options: HoldOptions, ofStep?: string): Promise<never> {
  refuseUnknown(options, ["limit"]);
  const { run } = journal;
  const limit = options.limit === undefined ? ofStep : checkName("limit", options.limit);
  const end = moment("a hold", time);
  let until = formatMoment(end, journal.nowMs());
  if (Date.parse(until) - journal.nowMs() > MAX_HOLD_MS) throw new ValidationError("a hold lasts at most 31 days");
  const fields = typeof end === "number" ? { duration: formatMoment(end), limit } : { until, limit };
  const hold = { until, limit, isGranted: true };
  try {
    ({ until } = await journal.post<{ until: string }>("hold", fields));
  } catch (error) {
    if (!(error instanceof ApiError && error.code === "refused")) throw error;
    run.queueWorker.link.logger.warn(`${run.attempt.id} waits without holding a limit: ${error.message}`);
    hold.isGranted = false;
  }
  return run.suspendNow(plain({ outcome: "snooze", until, reason: "held" }), hold);
}
