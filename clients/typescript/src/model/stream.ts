// A job's stream. `Events` maps the names of its events to their values, and is `unknown` if they have no types.

import type { Failure, JobState } from "./job.js";
import type { Stored } from "./json.js";

/** Events without types. Unlike with `unknown`, code that is written for them also takes a job whose events have types. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any
export type AnyEvents = any;

/** The arguments of `emit`. If the job's events have types, each needs its name. */
export type Emission<Events> = unknown extends Events
  ? [value: unknown, options?: { stream?: string | undefined }]
  : { [Name in keyof Events & string]: [value: Events[Name], options: { stream: Name }] }[keyof Events & string];

type Emitted<Events> = unknown extends Events
  ? { stream: string | undefined; value: unknown }
  : { [Name in keyof Events & string]: { stream: Name; value: Stored<Events[Name]> } }[keyof Events & string];

/**
 * One event of a job's feed. A reader who resumes after its `cursor` misses nothing, and gets nothing twice.
 *
 * - `data` is a `value` that the handler of `job` has emitted, under the name `stream` and inside `step`. The second call
 *   of the step `llm` is `llm#2`. Later events have a higher `number`.
 * - `reset` says that the code of `job` and `step` runs again. Discard the earlier events that it {@link voids}: those of
 *   both, from the number `from` on.
 * - `progress` has the latest `text`, and `state` the latest state of the unfinished job.
 * - `end` has the final state, with the `output` or the `error`. The error leaves out its details.
 */
export type StreamEvent<Events = unknown, Result = unknown> = { cursor: string; job: string } & (
  | ({ type: "data"; step: string | undefined; number: number } & Emitted<Events>)
  | { type: "reset"; step: string | undefined; from: number }
  | { type: "progress"; text: string }
  | { type: "state"; state: JobState }
  | { type: "end"; state: JobState; output: Stored<Result> | null; error: Failure | undefined }
);

/** Whether `event` is a reset that makes an `earlier` event void. */
export function voids(event: StreamEvent<AnyEvents>, earlier: StreamEvent<AnyEvents>): boolean {
  if (event.type !== "reset" || earlier.type !== "data") return false;
  return event.job === earlier.job && event.step === earlier.step && earlier.number >= event.from;
}
