// A queue's settings that are declared from code.

import type { Target } from "../items/batch.js";
import { checkOptions, type RunOptions } from "../items/items.js";
import { refuseUnknown } from "../model/errors.js";
import { encode } from "../model/json.js";
import { bareNamesHeader } from "../model/names.js";
import { type Duration, span } from "../model/time.js";
import type { Logger } from "../runtime/logger.js";
import type { Declaration } from "./declaration.js";

interface Settings extends Pick<RunOptions, (typeof OF_RUNS)[number]> {
  /** How long finished jobs are kept. A shorter time does not apply to those that have already finished. */
  retention: Duration;
  /** How long successful jobs are kept, if that differs. */
  successRetention: Duration;
  /** How long after its job has ended a deduplication key stays taken, if the job is pruned sooner. */
  keyRetention: Duration;
  /** Use a job's `key` as its deduplication key, if it has none. */
  uniqueKeys: boolean;
  /** The name for jobs that have none. */
  jobName: string;
  /** A JSON Schema that every payload must fit. */
  schema: object;
  /** Refuse new jobs while the queue has this many unfinished ones. */
  maxBacklog: number;
  /** How often in a row a job runs again after its lease has expired. */
  maxLostLeases: number;
  /** Whether a job that has failed for good holds up its lane. */
  onLaneFailure: "continue" | "hold";
  /** Suspend a robot or a job name after system failures of this many jobs in a row. */
  breaker: number;
  /** A JSON pointer to the tenant in a payload. Tenants with ready jobs then take turns. */
  fairBy: string;
  /** How many jobs these tenants start in a turn. The others start one. */
  fairWeights: Readonly<Record<string, number>>;
  /** Alert when this share of the recently finished jobs has failed. */
  alertFailurePercent: number;
  /** Alert when an attempt has run for this long. */
  alertRunTime: Duration;
  /** Alert when workers are idle and a job has been ready for this long. */
  alertWaitTime: Duration;
  /** Alert when a worker has been silent for this long. */
  alertSilence: Duration;
}

/**
 * Changes to a queue's settings. One that is left out stays as it is, and `null` resets one. A job's own options take
 * precedence.
 */
export type QueueSettings = { [Name in keyof Settings]?: Settings[Name] | null | undefined };

const OF_RUNS = ["maxAttempts", "backoff", "lease", "attemptTimeout"] as const;
const DURATIONS = ["retention", "successRetention", "keyRetention", "alertRunTime", "alertWaitTime", "alertSilence"];
const NAMES = [
  ...OF_RUNS,
  ...DURATIONS,
  ...["uniqueKeys", "jobName", "schema", "maxBacklog", "maxLostLeases", "onLaneFailure", "breaker"],
  ...["fairBy", "fairWeights", "alertFailurePercent"],
];

/** @internal */
export function declareSettings(
  logger: Logger,
  { queue, givenQueue }: Target,
  settings: QueueSettings,
): Declaration<void> {
  refuseUnknown(settings, NAMES, "the settings");
  const fields = Object.entries(settings).map(([name, value]) => [
    name === "attemptTimeout" ? "timeout" : name,
    value === null || value === undefined ? value : toWire(name, value),
  ]);
  const [path, body] = [`/queues/${queue}`, encode("the settings", Object.fromEntries(fields))];
  const store: Declaration<void>["store"] = async (send) => {
    const reply = await send<{ warnings?: string[] }>({
      method: "PATCH",
      path,
      body,
      headers: bareNamesHeader(givenQueue),
    });
    for (const warning of reply.body.warnings ?? []) logger.warn(`${queue}: ${warning}`);
  };
  return { title: `the settings of ${queue}`, key: path, store };
}

/** The server checks what needs no conversion. */
function toWire(name: string, value: unknown): unknown {
  if (DURATIONS.includes(name)) return span(name, value as Duration);
  const option = OF_RUNS.find((each) => each === name);
  return option ? Object.values(checkOptions("", "", [option], { [option]: value }))[0] : value;
}
