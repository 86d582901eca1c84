// Usage: node encryption.mjs ORCHESTRATOR [JOBS] [ROUNDS] [PREFETCH]
// Compares the TypeScript worker's drain rate with and without encryption, on SQLite, at 1 KB payloads and small outputs.

import { randomBytes } from "node:crypto";
import { createRequire } from "node:module";
import { resolve } from "node:path";

const require = createRequire(new URL("../../clients/typescript/package.json", import.meta.url));
const { encryption } = require("acta-client");
const { startServer } = require("acta-client/testing");

const binary = resolve(process.argv[2]);
const [jobs = 5000, rounds = 9, prefetch = 0] = process.argv.slice(3).map(Number);
const MIDDLEWARE = { plain: [], encrypted: [encryption({ keys: randomBytes(32).toString("base64") })] };
const items = Array.from({ length: jobs }, (_, n) => ({ payload: { n, text: randomBytes(500).toString("hex") } }));

async function drain(middleware) {
  const { client, stop } = await startServer({ binary, middleware });
  await client.queue("plain/bench").enqueueMany(items);
  const worker = client.worker("plain/bench", { concurrency: 24, prefetch }).handle(({ payload }) => payload.n);
  const [startMs, startCpu] = [performance.now(), process.cpuUsage()];
  await worker.run({ untilIdle: true });
  const rate = (jobs * 1000) / (performance.now() - startMs);
  const { user, system } = process.cpuUsage(startCpu);
  await stop();
  return { rate, cpu: (user + system) / jobs };
}

const results = [];
const names = Object.keys(MIDDLEWARE);
// Round 0 warms up, and the order alternates.
for (let round = 0; round <= rounds; round++) {
  const result = {};
  for (const name of round % 2 ? names : names.toReversed()) result[name] = await drain(MIDDLEWARE[name]);
  if (round > 0) results.push(result);
}

function report(label, digits, measure) {
  const values = results.map(measure).sort((one, other) => one - other);
  const [median, least, most] = [rounds >> 1, 0, -1].map((index) => values.at(index).toFixed(digits));
  console.log(`${label}: ${median} (${least} to ${most})`);
}

for (const name of names) {
  report(`${name}, jobs/s`, 0, (result) => result[name].rate);
  report(`${name}, client CPU µs per job`, 0, (result) => result[name].cpu);
}
report("ratio of the rates", 2, ({ plain, encrypted }) => encrypted.rate / plain.rate);
