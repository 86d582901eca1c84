// The TypeScript client's side of the scenarios. app.py offers the same commands and jobs.

import { execFile } from "node:child_process";
import { appendFileSync, existsSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { program } from "./programs.mjs";

const require = createRequire(
  new URL("../../clients/typescript/package.json", import.meta.url),
);
const {
  BusinessError,
  Client,
  defineJob,
  TimeoutError,
} = require("acta-client");

const [command, options] = [process.argv[2], JSON.parse(process.argv[3])];
const LARGE = 2n ** 64n + 1n;
const client = new Client({
  timeout: options.timeout && options.timeout * 1000,
});
const queue = client.queue(options.queue);
const { concurrency = 4, prefetch, grace = 60 } = options;
const worker = client.worker(queue, {
  concurrency,
  prefetch,
  grace: grace * 1000,
});

const record = (event) => appendFileSync("events", `${event}\n`);

async function outputs(results) {
  const found = [];
  for await (const result of results) found.push(result.output);
  return found;
}

worker.handle("echo", ({ payload }) => ({ payload, by: "typescript" }));

async function wait(job) {
  record("waiting");
  try {
    while (!existsSync("go"))
      await sleep(20, undefined, { signal: job.signal });
  } catch (error) {
    record("aborted");
    throw error;
  }
}

worker.handle("wait", wait);

worker.handle("charge", async (job) => {
  const amount = await job.step("pay", () => {
    record("charged");
    return LARGE;
  });
  await wait(job);
  return amount;
});

worker.handle(
  "shell",
  async ({ payload }) =>
    void (await promisify(execFile)("sh", ["-c", payload])),
);

worker.handle("forget", async (job) => {
  await sleep(1);
  void sleep(100).then(() => Promise.reject(new Error("nobody awaits this")));
  if (job.payload === "running") await wait(job);
});

worker.handle("hang", () => new Promise(() => record("hanging")));

worker.handle("down", () => {
  record("tried");
  throw new Error("the service is down");
});

worker.handle("throttled", (job) => record("tried") ?? job.holdLimit("1h"));

// As after a deploy that has added an optional member.
const validate = (value) =>
  options.newer || !value.title
    ? { value }
    : { issues: [{ message: "unknown title" }] };
const schema = { "~standard": { version: 1, vendor: "scenarios", validate } };
const greet = defineJob({ name: "greet", queue: options.queue, schema });
worker.handle(greet, ({ payload }) => payload.title ?? payload.name);

worker.handle("unsavable", (job) =>
  job.step("pay", () => {
    record("charged");
    return NaN;
  }),
);

worker.handle("square", ({ payload }) => {
  if (payload < 0) throw new BusinessError("negative", { code: "NEGATIVE" });
  return payload ** 2;
});

worker.handle("sum", async (job) => {
  await job.spawn(
    "squares",
    job.payload.map((payload) => ({ name: "square", payload })),
  );
  const children = await job.waitForChildren({ step: "all squares" });
  await job.sleep(50, { step: "pause" });
  const offset = await job.waitForSignal("offset", { step: "offset" });
  const squares = await outputs(children.results({ status: "succeeded" }));
  return {
    sum: squares.reduce((sum, square) => sum + square, offset),
    failed: children.counts.failed,
  };
});

worker.handle("relay", async (job) => {
  // As if a deploy had added this call after the first run.
  const passed = job.fence > 1 && (await job.patched("passed"));
  await job.sleep("1h", { step: "rest" });
  const ahead = await job.patched("ahead");
  const votes = [];
  for (const step of ["first", "second"])
    votes.push(await job.waitForSignal("vote", { step }));
  await job.step("count", () => record("counted") ?? 0);
  await job.sleep("1h", { step: "recess" });
  return {
    patched: [passed, ahead],
    votes: [...votes, await job.waitForSignal("vote", { step: "third" })],
  };
});

worker.handle("stamp", async (job) => {
  const invoice = await job.attachments.bytes("invoice.txt");
  await job.attach({
    name: "stamped.txt",
    data: Buffer.from(invoice.toString().toUpperCase()),
  });
});

worker.handle("report", (job) => outputs(job.dependencies()));

worker.handle("program", program);

const commands = {
  work: () => worker.run(),
  drain: async () => void (await worker.run({ untilIdle: 0 })),
  enqueue: async () => (await queue.enqueue(LARGE, { name: "echo" })).id,
  invite: async () =>
    (await client.enqueue(greet, { name: "Ada", title: "Dr" })).id,
  share() {
    const sibling = client.worker(client.queue("plain/other"));
    sibling.handle("crash", () => process.exit(3));
    return Promise.all([worker.run(), sibling.run()]);
  },
  /** The application ends under its worker. */
  async desert() {
    const working = worker.run();
    while (!existsSync("desert")) await sleep(20);
    if (options.how === "exit") process.exit(1);
    if (options.how === "reject")
      void Promise.reject(new Error("nobody awaits this"));
    else process.on("SIGTERM", () => process.exit(1)).kill(process.pid);
    await working;
  },
  async transact() {
    const connection = new (require("pg").Client)(process.env.DATABASE_URL);
    await connection.connect();
    for (const ending of ["rollback", "commit"]) {
      await connection.query("BEGIN");
      await connection.query("INSERT INTO orders VALUES ($1)", [ending]);
      await queue.enqueue(ending, { name: "echo", connection });
      await connection.query(ending);
    }
    await connection.end();
  },
  schedule: async () =>
    void (await queue.schedule("often", {
      schedule: "@every 1s",
      job: "echo",
      payload: "tick",
    })),
  result: () =>
    client
      .result(options.id, { timeout: options.timeout * 1000 })
      .catch((error) => {
        if (error instanceof TimeoutError) return "timed out";
        throw error;
      }),
};

console.log(JSON.stringify((await commands[command]()) ?? null));
