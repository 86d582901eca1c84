// Limits that are declared from code.

import type { Target } from "../items/batch.js";
import { ApiError, refuseUnknown, ValidationError } from "../model/errors.js";
import { bareNamesHeader, checkInteger, checkName, qualify } from "../model/names.js";
import type { Wire } from "../model/wire.js";
import type { CallOptions } from "../runtime/bounds.js";
import type { Logger } from "../runtime/logger.js";
import type { Http, Page } from "../transport/http.js";
import type { Declaration } from "./declaration.js";

/** A limit on the starts of a queue's jobs, and on the steps that name it. It holds for all workers together. */
export interface LimitOptions {
  /** How many units are used in a period, such as `"100/1m"`. A start or a step uses its `cost`. */
  rate?: string | undefined;
  /** How many units of the rate may be used together after an idle time. */
  burst?: number | undefined;
  /** The most units within any span of these lengths, such as `["10000/1d"]`. */
  windows?: readonly string[] | undefined;
  /** How many jobs may run at once. It does not apply to steps. */
  concurrency?: number | undefined;
  /** A JSON pointer into the payload, such as `"/customer"`. Each value there is a partition with its own count. */
  by?: string | undefined;
  /** Gives these numbers only to this partition. The limit itself must be set first. */
  partition?: string | undefined;
  /** Count only the starts of jobs with this name. */
  job?: string | undefined;
  /** Count only the steps that name the limit, and no starts. */
  stepsOnly?: boolean | undefined;
  /**
   * The names of further queues that share its count. With this, the numbers that are left out stay as they are. A queue
   * leaves when the limit is removed from it.
   */
  sharedWith?: readonly string[] | undefined;
}

const MAX_COUNT = 2 ** 32 - 1;
const COUNTS = ["burst", "concurrency"] as const;
const MEMBERS = ["rate", "windows", ...COUNTS, "by", "partition", "job", "stepsOnly", "sharedWith"];

/** @internal */
export function declareLimit(
  logger: Logger,
  { queue, givenQueue }: Target,
  name: string,
  limit: LimitOptions,
): Declaration<void> {
  refuseUnknown(limit, MEMBERS);
  const { windows, sharedWith, ...others } = limit;
  const path = pathOf(queue, name);
  // As JSON, `NaN` would be `null`, which stands for no limit.
  for (const count of COUNTS) if (limit[count] !== undefined) checkInteger(count, limit[count], 0, MAX_COUNT);
  const body = JSON.stringify({
    ...others,
    windows: listOf("windows", windows),
    sharedWith: listOf("sharedWith", sharedWith)?.map(qualify),
  } satisfies Wire<"LimitRequest">);
  const store: Declaration<void>["store"] = async (send) => {
    const headers = bareNamesHeader(givenQueue);
    const reply = await send<Page<{ name: string; warning?: string }>>({ method: "PUT", path, body, headers });
    const warning = reply.body.items.find((each) => each.name === name)?.warning;
    if (warning) logger.warn(`the limit ${name} of ${queue}: ${warning}`);
  };
  return { title: `the limit ${name}`, key: JSON.stringify([path, limit.partition]), store };
}

/** @internal */
export async function deleteLimit(http: Http, target: Target, name: string, options: CallOptions): Promise<void> {
  const headers = bareNamesHeader(target.givenQueue);
  try {
    await http.call({ method: "DELETE", path: pathOf(target.queue, name), headers }, options);
  } catch (error) {
    if (!(error instanceof ApiError && error.code === "not-found")) throw error;
  }
}

function pathOf(queue: string, name: string): string {
  return `/queues/${queue}/limits/${checkName("a limit's name", name)}`;
}

function listOf(what: string, given: unknown): string[] | undefined {
  if (given === undefined || (Array.isArray(given) && given.every((each) => typeof each === "string"))) return given;
  throw new ValidationError(`${what} must be an array of strings`);
}
