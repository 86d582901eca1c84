// The TypeScript client's part of calls.py. Its arguments are a file, the number of rounds, and the ledgers' URLs. It
// prints each call's seconds on each ledger, as JSON.

import { createRequire } from "node:module";
import { basename } from "node:path";

const { Client } = createRequire(new URL("../../clients/typescript/package.json", import.meta.url))("acta-client");

const [file, rounds, ...urls] = process.argv.slice(2);
const clients = urls.map((url) => new Client({ url }));
const times = {};

/** Resolves with a running job, and a function that lets its handler return and stops its worker. */
function take(client, queue) {
  const { promise, resolve } = Promise.withResolvers();
  const worker = client.worker(queue).handle("timed", (job) => {
    const done = Promise.withResolvers();
    resolve({ job, end: () => (done.resolve(1), worker.stop()) });
    return done.promise;
  });
  return Promise.race([promise, worker.run()]);
}

/** One life of a job. */
async function calls(client, key, timed) {
  const queue = client.queue("plain/bench");
  await timed("enqueue with a key", () => queue.enqueue(1, { name: "timed", key }));
  await timed("find by key", () => Array.fromAsync(queue.find({ key })));
  await timed("find the failed jobs", () => Array.fromAsync(queue.find({ status: "failed" })));
  await timed("find, first page", () => queue.find({ status: "succeeded" }).next());
  const page = { metadata: { customer: "c0" }, limit: 20 };
  const { cursor } = await timed("find 20 by metadata", () => queue.find(page));
  await timed("find the next 20", () => queue.find({ ...page, cursor }));
  await timed("find 20 by two entries", () => queue.find({ ...page, metadata: { customer: "c0", region: "r0" } }));
  await timed("find 20 by statuses", () => queue.find({ ...page, status: ["ready", "running"] }));
  await timed("set_limit, unchanged", () => queue.setLimit("model", { rate: "1000/1s", burst: 1000, stepsOnly: true }));
  await timed("configure, unchanged", () => queue.configure({ retention: "30d" }));
  const { job, end } = await timed("a worker's first job", () => take(client, queue));
  await timed("job", () => client.job(job.id));
  await timed("progress", () => job.progress("half"));
  await timed("log", () => job.log("a line"));
  await timed("logs", () => client.logs(job.id));
  await timed("step", () => job.step("one", () => 1));
  await timed("step with a limit", () => job.step("two", () => 2, { limit: "model" }));
  await timed("steps", () => client.steps(job.id));
  await timed("attach", () => job.attach(file));
  await timed("attachments", () => client.attachments(job.id).list());
  await timed("read_attachment", () => client.attachments(job.id).bytes(basename(file)));
  await timed("spawn 10, detached", () => job.spawn("some", Array(10).fill({ name: "left" }), { detached: true }));
  await timed("children", () => Array.fromAsync(client.children(job.id)));
  await timed("child_counts", () => client.childCounts(job.id));
  await timed("graph", () => client.graph(job.id));
  await timed("signal", () => client.signal(job.id, "go"));
  await timed("signal by key", () => client.signal(key, "go", null, { queue: queue.name }));
  await timed("succeed, and stop the worker", end);
  await timed("result", () => client.result(job.id));
  await timed("result by key", () => client.result(key, { queue: queue.name }));
  await timed("fork, dry run", () => client.fork(job.id, { fromStep: "two", dryRun: true }));
  // The next round would claim it.
  await client.cancel(await timed("fork", () => client.fork(job.id, { fromStep: "two" })));
  const other = await queue.enqueue(null, { name: "left" });
  await timed("cancel", () => client.cancel(other));
  await timed("restart", () => client.restart(other));
  await client.cancel(other);
  await timed("retry", () => client.retry(other));
  await timed("schedule", () => queue.schedule(key, { schedule: "0 0 1 1 *" }));
  await timed("schedules", () => client.schedules());
  await timed("unschedule", () => queue.unschedule(key));
}

for (let round = 0; round < Number(rounds); round++) {
  for (const [size, client] of clients.entries()) {
    await calls(client, `typescript-${round}`, async (name, call) => {
      const start = performance.now();
      const result = await call();
      (times[name] ??= clients.map(() => []))[size].push((performance.now() - start) / 1000);
      return result;
    });
  }
}
console.log(JSON.stringify(times));
