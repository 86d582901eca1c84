// Finds the jobs of a queue.

import type { Target } from "../items/batch.js";
import type { Metadata } from "../items/metadata.js";
import { checkObject, refuseUnknown, ValidationError } from "../model/errors.js";
import { type Job, toJob } from "../model/job.js";
import { bareNamesHeader, checkFlag, checkInteger, checkLabel } from "../model/names.js";
import { formatMoment, moment, type Time } from "../model/time.js";
import type { Wire } from "../model/wire.js";
import { CALL_OPTIONS, type CallOptions } from "../runtime/bounds.js";
import { get, type Http, type Page, paged, type Query } from "../transport/http.js";

/**
 * A job must match every filter. An empty `key`, `lane` or `name` matches nothing. `timeout` bounds the request for each
 * page.
 */
export interface FindOptions extends CallOptions {
  /** Entries that the job's metadata must have. An empty object is refused, and so is a value that is `undefined`. */
  metadata?: Readonly<Metadata> | undefined;
  /** A status of this kind of queue, or a state, or any of several. `running` includes `claimed`. An empty list is refused. */
  status?: string | readonly string[] | undefined;
  /** False leaves out the jobs that other jobs have spawned. */
  children?: boolean | undefined;
  key?: string | undefined;
  lane?: string | undefined;
  name?: string | undefined;
  /** Of the job's creation. A duration counts back from now. */
  since?: Time | undefined;
  until?: Time | undefined;
}

export interface FindPageOptions extends FindOptions {
  /** The most jobs on the page, from 1 to 1,000. */
  limit: number;
  /** That of the previous page. */
  cursor?: string | undefined;
}

export interface JobPage {
  jobs: Job[];
  /** Only the last page has none. Any page may have fewer jobs than its `limit`, or none. */
  cursor: string | undefined;
}

const OPTIONS = ["metadata", "status", "children", "key", "lane", "name", "since", "until", "limit", "cursor"];
const MAX_PAGE_SIZE = 1000;

/** @internal */
export async function* findAll(http: Http, target: Target, options: FindOptions): AsyncGenerator<Job, void> {
  const read = readerOf(http, target, options);
  if ((options as FindPageOptions).cursor !== undefined) throw new ValidationError("cursor needs limit");
  yield* paged(read, (raw) => toJob(raw, http.cipher));
}

/** @internal */
export async function findPage(http: Http, target: Target, options: FindPageOptions): Promise<JobPage> {
  const read = readerOf(http, target, options);
  const limit = checkInteger("limit", options.limit, 1, MAX_PAGE_SIZE);
  const { items, next } = await read({ limit, cursor: checkText("cursor", options.cursor) });
  return { jobs: items.map((raw) => toJob(raw, http.cipher)), cursor: next ?? undefined };
}

function readerOf(http: Http, target: Target, options: FindOptions): (paging: Query) => Promise<Page<Wire<"Item">>> {
  const filter = filterOf(options);
  // The server reads an empty filter as none, and would list every job.
  if (Object.values(filter).includes("")) return () => Promise.resolve({ items: [] });
  const headers = bareNamesHeader(target.givenQueue);
  return (paging) => http.call({ ...get(`/queues/${target.queue}/items`, { ...filter, ...paging }), headers }, options);
}

function filterOf(options: FindOptions): Query {
  refuseUnknown(options, [...OPTIONS, ...CALL_OPTIONS]);
  const { metadata, status, children = true } = options;
  const statuses = status === undefined ? status : [status].flat().map((each) => checkLabel("status", each));
  if (statuses?.length === 0)
    throw new ValidationError("status needs at least one status; to find jobs of any status, leave it out");
  const [key, lane, name] = (["key", "lane", "name"] as const).map((what) => checkText(what, options[what]));
  const [since, until] = (["since", "until"] as const).map((what) => {
    return options[what] === undefined ? undefined : formatMoment(moment(what, options[what]));
  });
  // A cursor is valid only with the same text of its filters, so lists and entries are sorted.
  return {
    metadata: metadata === undefined ? undefined : formatMetadata(metadata),
    status: statuses?.sort().join(),
    children: checkFlag("children", children) ? undefined : "false",
    ...{ key, lane, name, since, until },
  };
}

/** Without one of its entries, the filter would also match the jobs of other customers. */
function formatMetadata(metadata: unknown): string {
  checkObject(metadata, "metadata");
  const entries = Object.entries(metadata);
  for (const [key, value] of entries)
    if (typeof value !== "string") throw new ValidationError(`metadata.${key} must be a string`);
  if (entries.length === 0)
    throw new ValidationError("metadata needs at least one entry; to find jobs with any metadata, leave it out");
  return JSON.stringify(metadata, Object.keys(metadata).sort());
}

function checkText(what: string, value: unknown): string | undefined {
  if (value === undefined || typeof value === "string") return value;
  throw new ValidationError(`${what} must be a string`);
}
