// Compiled by `npm run lint`, and never run.

import {
  type Added,
  type Attachment,
  Client,
  defineJob,
  type JobDefinition,
  type Staged,
  type Stored,
} from "acta-client";
import { startServer } from "acta-client/testing";
import type { BetterSQLite3Database } from "drizzle-orm/better-sqlite3";
import type { MySql2Database } from "drizzle-orm/mysql2";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import type pg from "pg";
import * as valibot from "valibot";
import { z } from "zod";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<Actual>(value: Actual): { is<Expected>(same: Same<Actual, Expected>): void };

const client = new Client({ logger: console });
const schema = z.object({
  order: z.number(),
  note: z.string().default(""),
  due: z.iso.date().transform((day) => new Date(day)),
});
const ship = defineJob({ name: "ship", queue: "plain/orders", schema }).returning<{ parcel: string; at: Date }>();
const count = defineJob({ name: "count", queue: "plain/orders", schema: valibot.array(valibot.string()) });
const plain = defineJob<{ size: "small" | "large" }, number>({ name: "plain", queue: "plain/orders" });
const tick = defineJob<void>({ name: "tick", queue: "plain/orders" });
const order = { order: 1, due: "2030-01-01" };

const added = await client.enqueue(ship, order, { runAt: "5m" });
typeOf(await client.result(added)).is<{ parcel: string; at: string }>(true);
typeOf(await client.result(plain.ref("id"))).is<number>(true);
typeOf(await client.result("id")).is<unknown>(true);
await client.enqueue(count, ["a"], { after: [added, "id"] });
await client.enqueue(tick, undefined);
await client.enqueueMany(tick, [{}]);
await client.schedule(tick, "hourly", { schedule: "@hourly" });
await client.schedule(ship, "daily", { schedule: "@daily", payload: order });
await client.unschedule(ship, "daily");
const declaring = client.worker("plain/orders").schedule(tick, "hourly", { schedule: "@hourly" });
declaring.schedule(ship, "daily", { schedule: "@daily", payload: order }).schedule("clean", { schedule: "@daily" });

// @ts-expect-error: a field has the wrong type
await client.enqueue(ship, { ...order, order: "1" });
// @ts-expect-error: a field is missing
await client.enqueue(ship, { order: 1 });
// @ts-expect-error: producers pass the validator's input, not its output
await client.enqueue(ship, { order: 1, due: new Date() });
// @ts-expect-error: the payload must not widen the definition's type
await client.enqueue(plain, { size: "medium" });
// @ts-expect-error: valibot's types count too
await client.enqueueMany(count, [{ payload: [1] }]);
// @ts-expect-error: the payload is required
await client.enqueueMany(ship, [{ key: "k" }]);
// @ts-expect-error: an unknown option
await client.enqueue(ship, order, { delay: 5 });
// @ts-expect-error: a worker's schedule needs the payload
declaring.schedule(ship, "daily", { schedule: "@daily" });
// @ts-expect-error: a schedule needs the payload
await client.schedule(ship, "daily", { schedule: "@daily" });
// @ts-expect-error: and checks it
await client.schedule(ship, "daily", { schedule: "@daily", payload: [] });

const worker = client.worker("plain/orders");
worker.handle(ship, async (job) => {
  typeOf(job.payload).is<{ order: number; note: string; due: Date }>(true);
  typeOf(await job.step("date", async () => ({ at: new Date(), ids: [1] }))).is<{ at: string; ids: number[] }>(true);
  typeOf(await job.step("nothing", () => {})).is<null>(true);
  const options = {
    maxAttempts: 3,
    backoff: "none",
    timeout: "1m",
    errors: [RangeError, class extends Error {}],
  } as const;
  typeOf(await job.step("call", ({ signal }) => signal.aborted, options)).is<boolean>(true);
  // @ts-expect-error A wait needs a name.
  await job.waitForSignal<number>("paid", { timeout: "1d" });
  // @ts-expect-error A wait needs a name.
  await job.sleep("1h");
  // @ts-expect-error A wait needs a name.
  await job.waitForChildren();
  typeOf(await job.waitForSignal<number>("paid", { step: "payment" })).is<number>(true);
  typeOf(await job.waitForSignal<number>("paid", { step: "payment", timeout: 5 })).is<number | undefined>(true);
  await job.spawn("counts", count, [{ payload: ["a"] }]);
  // @ts-expect-error: a child's payload is checked
  await job.spawn("wrong", count, [{ payload: 1 }]);
  return { parcel: "P-1", at: new Date() };
});
worker.handle(tick, () => {});
// @ts-expect-error: the result has the wrong type
worker.handle(plain, () => "seven");
// @ts-expect-error: the result is missing
worker.handle(ship, async () => {});

const attachments = ["a.pdf", new File([], "b"), { name: "c", data: new Blob([]) }, { name: "d", path: "e" }];
await client.enqueue(ship, order, { attachments });
await client.enqueueMany(ship, [{ payload: order, attachments }]);
typeOf(await client.attachments("id").list()).is<Attachment[]>(true);
worker.handle("scan", async (job) => {
  await job.spawn("pages", count, [{ payload: [], attachments }]);
  await job.attach({ name: "copy", data: await job.attachments.bytes("a.pdf") });
  // @ts-expect-error: a Blob has no name
  await job.attach(new Blob([]));
});

const server = await startServer();
await server.assertEnqueued(ship, { payload: { order: 17 } });
await server.assertEnqueued("scan", { payload: { any: "thing" } });
// @ts-expect-error: the expected payload is checked
await server.assertEnqueued(ship, { payload: { order: "17" } });

declare const pool: pg.Pool;
declare const postgres: NodePgDatabase;
declare const mysql: MySql2Database;
declare const sqlite: BetterSQLite3Database;

const staged = await client.enqueue(plain, { size: "small" }, { connection: await pool.connect(), wake: true });
typeOf(staged).is<Added<number> | Staged>(true);
if (staged.id !== undefined) typeOf(await client.result(staged)).is<number>(true);
await postgres.transaction((connection) => client.enqueue(ship, order, { connection }));
await mysql.transaction((connection) => client.enqueueMany(ship, [{ payload: order }], { connection }));
sqlite.transaction((connection) => void client.enqueue(ship, order, { connection }));
await client.queue("mail").enqueue(1, { connection: postgres });
await client
  .queue("mail")
  .enqueue(1, { connection: { dialect: "postgres", query: (sql, parameters) => pool.query(sql, parameters) } });
// @ts-expect-error: a transaction takes no files
await client.enqueue(ship, order, { connection: postgres, attachments });
// @ts-expect-error: a pool has no transaction
await client.enqueue(ship, order, { connection: pool });
// @ts-expect-error: a job in an outbox has no id
await client.result(staged);
worker.handle("charge", async (job) => {
  typeOf(await postgres.transaction((connection) => job.step("at", () => new Date(), { connection }))).is<string>(true);
  // @ts-expect-error: a pool has no transaction
  await job.step("charge", () => 1, { connection: pool });
});

const several = client.worker(
  { "plain/orders": 3, "plain/mail": 1 },
  { middleware: [{ handle: (_, next) => next() }] },
);
several.handleBatch(plain, { size: 10 }, (jobs) => jobs.map((job) => (job.payload.size === "small" ? 1 : new Error())));
several.handleBatch(plain, { size: 10 }, (jobs) => Promise.allSettled(jobs.map(async () => 1)));
several.handleBatch(tick, { size: 10, wait: "1s" }, async () => {});
// @ts-expect-error: each result is checked
several.handleBatch(plain, { size: 10 }, (jobs) => jobs.map(() => "1"));
// @ts-expect-error: these jobs need results
several.handleBatch(plain, { size: 10 }, async () => {});
several.onFailure(ship, (job) => typeOf([job.failure.attempts, job.payload.order]).is<number[]>(true));
several.handle(plain, (job) => job.holdLimit("30s"));
// @ts-expect-error: metadata has only strings
await client.enqueue(ship, order, { metadata: { tenant: 7 } });

// Without a schema, a handler gets what JSON has made of the payload.
type Sent = { at: Date; id: bigint };
type Arrived = { at: string; id: bigint | number };
const dated = defineJob<Sent, Sent>({ name: "dated", queue: "plain/orders" });
typeOf(await client.result(await client.enqueue(dated, { at: new Date(), id: 1n }))).is<Arrived>(true);
worker.handle(dated, async (job) => {
  typeOf(job.payload).is<Arrived>(true);
  typeOf(await job.waitForSignal<Sent>("paid", { step: "a" })).is<Arrived>(true);
  typeOf(await job.waitForSignal<Date>("paid", { step: "b", timeout: 5 })).is<string | undefined>(true);
  for await (const { output } of job.dependencies<Sent>()) typeOf(output).is<Arrived | undefined>(true);
  const children = await job.waitForChildren({ step: "c" });
  for await (const { output } of children.results<Sent>()) typeOf(output).is<Arrived | undefined>(true);
  return { at: new Date(), id: 1n };
});
worker.handleBatch(dated, { size: 2 }, (jobs) => jobs.map((job) => new Error(job.payload.at)));
worker.onFailure(dated, (job) => typeOf(job.payload).is<Arrived>(true));
worker.handle(tick, (job) => typeOf(job.payload).is<null>(true));
typeOf(dated).is<JobDefinition<Sent, Sent>>(true);

// With a schema it gets the schema's output, even if the types are written out.
const parsing = z.object({ at: z.coerce.date<Date>(), id: z.coerce.bigint<bigint>() });
const inferred = defineJob({ name: "parsed", queue: "plain/orders", schema: parsing });
worker.handle(inferred, (job) => typeOf(job.payload).is<Sent>(true));
const written = defineJob<Sent, void>({ name: "parsed", queue: "plain/orders", schema: parsing });
worker.handle(written, (job) => typeOf(job.payload).is<Sent>(true));
declare const optional: typeof parsing | undefined;
const either = defineJob({ name: "parsed", queue: "plain/orders", schema: optional });
worker.handle(either, (job) => typeOf(job.payload.at).is<Date | string>(true));

declare function stored<Value>(): Stored<Value>;
declare class Money {
  cents: number;
  format(): string;
}
type Branded = string & { readonly brand: "id" };
type Json = string | number | null | Json[] | { [key: string]: Json };
type Tree = Date | Tree[];
typeOf(stored<Money>()).is<{ cents: number }>(true);
typeOf(stored<{ id: Branded; at?: Date; any: unknown }>()).is<{ id: Branded; at?: string; any: unknown }>(true);
typeOf(stored<(number | undefined)[]>()).is<(number | null)[]>(true);
typeOf(stored<[Date, number]>()).is<[string, number]>(true);
typeOf(stored<readonly Date[]>()).is<readonly string[]>(true);
typeOf(stored<{ toJSON(key: string): Sent }>()).is<Arrived>(true);
typeOf(stored<Json>()).is<Json>(true);
stored<Tree>() satisfies Json;
