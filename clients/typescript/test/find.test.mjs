// Finding a customer's jobs.

import assert from "node:assert/strict";
import { all, fixture, numbered, sharedServer, test } from "./support.mjs";

const server = await sharedServer();
const ACME = { customer: "acme" };

const payloadsOf = (jobs) => jobs.map(({ payload }) => payload);

test("with a limit, find returns pages, of which only the last has no cursor", async () => {
  const { queue } = fixture(server);
  assert.deepEqual(await queue.find({ metadata: ACME, limit: 2 }), { jobs: [], cursor: undefined });
  assert.deepEqual(await all(queue.find()), []);
  await queue.enqueueMany([...numbered(3, { metadata: ACME }), ...numbered(2, { metadata: { customer: "other" } })]);
  const filter = { metadata: ACME, since: "1h", limit: 2 };
  const one = await queue.find({ ...filter, cursor: undefined });
  const two = await queue.find({ ...filter, cursor: one.cursor });
  assert.deepEqual([payloadsOf(one.jobs), payloadsOf(two.jobs), two.cursor], [[2, 1], [0], undefined]);
  await assert.rejects(queue.find({ limit: 2, cursor: one.cursor }), /same filters/);
});

test("a cursor is valid with the same filters in another order", async () => {
  const { queue } = fixture(server);
  const metadata = { ...ACME, user: "ada" };
  await queue.enqueueMany(numbered(3, { metadata }));
  const { cursor } = await queue.find({ metadata, status: ["ready", "running"], limit: 2 });
  const { jobs } = await queue.find({
    metadata: { user: "ada", ...ACME },
    status: ["running", "ready"],
    limit: 2,
    cursor,
  });
  assert.deepEqual(payloadsOf(jobs), [0]);
});

test("every entry of the metadata must match, and any of the statuses", async () => {
  const { client, queue, drain } = fixture(server);
  const odd = { "a=b": 'ü&"+', empty: "" };
  const found = async (filter) => {
    const { jobs } = await queue.find({ ...filter, limit: 20 });
    assert.deepEqual(payloadsOf(await all(queue.find(filter))), payloadsOf(jobs));
    return payloadsOf(jobs);
  };
  const parent = await queue.enqueue("parent", { metadata: { ...ACME, ...odd } });
  await queue.enqueue("later", { metadata: ACME, runAt: "1h" });
  await queue.enqueue("bare", { runAt: "1h" });
  await drain(async (job) => {
    await job.spawn("spawn", [{ payload: "child", runAt: "1h" }], { detached: true });
    return found({ metadata: ACME, status: ["waiting", "running"] });
  });
  assert.deepEqual(await client.result(parent), ["parent"]);
  for (const [filter, expected] of [
    [{ metadata: undefined }, ["child", "bare", "later", "parent"]],
    [{ metadata: ACME, children: true }, ["child", "later", "parent"]],
    [{ metadata: ACME, children: false }, ["later", "parent"]],
    [{ metadata: { ...ACME, ...odd } }, ["child", "parent"]],
    [{ metadata: { ...ACME, empty: "no" } }, []],
    [{ metadata: ACME, status: ["succeeded", "scheduled"], children: false }, ["later", "parent"]],
    [{ status: "succeeded" }, ["parent"]],
  ])
    assert.deepEqual(await found(filter), expected, JSON.stringify(filter));
});

test("a filter that would be dropped is refused", async () => {
  const { queue } = fixture(server);
  const values = [undefined, null, 7].map((customer) => ({ customer }));
  const filters = [...values, {}, null, "acme", new Map(Object.entries(ACME))].map((metadata) => ({ metadata }));
  for (const filter of [...filters, { status: "" }, { status: [] }, { status: [undefined] }, { children: "no" }]) {
    await assert.rejects(queue.find({ ...filter, limit: 1 }), { name: "ValidationError" });
    await assert.rejects(all(queue.find(filter)), { name: "ValidationError" });
  }
  for (const limit of [0, 1001, null]) await assert.rejects(queue.find({ limit }), /limit must be/);
  await assert.rejects(all(queue.find({ cursor: "1" })), /cursor needs limit/);
});
