// Schedules that are declared from code. The ledger stores them, and any server fires them.

import type { Cipher } from "../encryption/cipher.js";
import { handled, type Target, validateStored } from "../items/batch.js";
import { impliesTyped } from "../items/definition.js";
import { checkOptions, RUN_OPTIONS, type RunOptions } from "../items/items.js";
import { mergeMetadata } from "../items/metadata.js";
import { refuseUnknown, ValidationError } from "../model/errors.js";
import { encode, withMember } from "../model/json.js";
import { bareNamesHeader, checkName, qualify } from "../model/names.js";
import type { Wire } from "../model/wire.js";
import { CALL_OPTIONS, type CallOptions } from "../runtime/bounds.js";
import type { Http } from "../transport/http.js";
import { type Declaration, storeNow } from "./declaration.js";

export interface ScheduleOptions extends RunOptions, CallOptions {
  /** Cron with optional leading seconds, a nickname such as `@daily`, or `@every 5m`. */
  schedule: string;
  /** An IANA time zone; UTC by default. */
  timezone?: string | undefined;
  /** For ticks that no server saw: `skip` them (the default), or fire `once` for all. */
  missed?: "skip" | "once" | undefined;
  /** While the previous job is unfinished: `allow` another (the default), `skip` the tick, or `queue` behind it. */
  overlap?: "allow" | "skip" | "queue" | undefined;
  /** The days on which it does not fire, in its time zone: `2027-03-26`, or `12-25` for every year. */
  holidays?: readonly string[] | undefined;
  /** Fires only on this business day of each month. */
  businessDay?: "first" | "last" | undefined;
}

export interface Schedule {
  name: string;
  /** The qualified name. */
  queue: string;
  schedule: string;
  /** The timetable in words. */
  description: string;
  timezone: string;
  missed: string;
  overlap: string;
  holidays: string[];
  businessDay: string | undefined;
  paused: boolean;
  /** The next firings. */
  next: Date[];
  lastJob: string | undefined;
  /** How many ticks got no job. */
  skipped: number;
  overdue: boolean;
}

type Options = ScheduleOptions & { job?: string | undefined; payload?: unknown };

const TIMING_OPTIONS = ["schedule", "timezone", "missed", "overlap", "holidays", "businessDay"];
const OPTIONS = [...TIMING_OPTIONS, "payload", ...RUN_OPTIONS];

/** @internal */
export async function putSchedule(http: Http, target: Target, name: string, options: Options): Promise<Schedule> {
  return storeNow(http, declareSchedule(http.cipher, target, name, options, CALL_OPTIONS), options);
}

/**
 * `others` names the options that are the caller's.
 * @internal
 */
export function declareSchedule(
  cipher: Cipher,
  { queue, givenQueue, definition }: Target,
  name: string,
  options: Options,
  others: readonly string[],
): Declaration<Schedule> {
  if ((options as { attachments?: unknown } | null)?.attachments !== undefined) {
    throw new ValidationError(
      "a schedule takes no attachments, because a file belongs to one job; put its address in the payload",
    );
  }
  refuseUnknown(options, [...(definition ? [] : ["job"]), ...OPTIONS, ...others]);
  const path = pathOf(queue, name);
  const { schedule, timezone, missed, overlap, businessDay, job = definition?.name } = options;
  const { typed, ...run } = checkOptions(queue, "", RUN_OPTIONS, options, definition?.defaults);
  run.metadata = mergeMetadata("metadata", definition?.defaults.metadata, options.metadata);
  const fields: Wire<"ScheduleRequest"> = { schedule, timezone, missed, overlap, businessDay, job, ...run };
  fields.holidays = options.holidays as string[] | undefined;
  if (typed ?? impliesTyped(definition, run)) fields.typed = true;
  const payload = encode("payload", options.payload);
  // A definition's handler must get the payload that was validated, and not the server's default.
  // An absent one is encrypted too, or a worker without the key would run the jobs and store plain results.
  const hasPayload = definition !== undefined || cipher.hasKeys || options.payload !== undefined;
  const stored = hasPayload ? cipher.encryptPayload("payload", payload) : undefined;
  const body = stored === undefined ? JSON.stringify(fields) : withMember(fields, "payload", stored);
  const validated = handled(Promise.resolve(validateStored(cipher, definition, "payload", payload)));
  const store: Declaration<Schedule>["store"] = async (send) => {
    await validated;
    const reply = await send<Wire<"ScheduleView">>({ method: "PUT", path, body, headers: bareNamesHeader(givenQueue) });
    return toSchedule(reply.body);
  };
  return { title: `the schedule ${name}`, key: path, store };
}

/** @internal */
export async function deleteSchedule(http: Http, target: Target, name: string, options: CallOptions): Promise<void> {
  refuseUnknown(options, CALL_OPTIONS);
  const headers = bareNamesHeader(target.givenQueue);
  await http.call({ method: "DELETE", path: pathOf(target.queue, name), headers }, options);
}

function pathOf(queue: string, name: string): string {
  return `/queues/${queue}/schedules/${checkName("a schedule's name", name)}`;
}

/** @internal */
export function toSchedule(raw: Wire<"ScheduleView">): Schedule {
  const { name, schedule, description, timezone, missed, overlap, paused, skipped, overdue } = raw;
  // In a response, a bare name is a plain queue.
  const queue = qualify(raw.queue.includes("/") ? raw.queue : `plain/${raw.queue}`);
  const next = raw.next.map((time) => new Date(time));
  return {
    name,
    queue,
    schedule,
    description,
    timezone,
    missed,
    overlap,
    holidays: raw.holidays ?? [],
    businessDay: raw.businessDay ?? undefined,
    paused,
    next,
    lastJob: raw.lastJob ?? undefined,
    skipped,
    overdue,
  };
}
