// The counterpart of `ClientWorker` in clients.py, which takes its place if ACTA_TEST_CLIENT is `typescript`.

import { appendFileSync, existsSync, renameSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";

const require = createRequire(new URL("../../clients/typescript/package.json", import.meta.url));
const { BusinessError, Client } = require("acta-client");

const [role, actor, , queue] = process.argv.slice(2);

function record(event, fields) {
  appendFileSync("history.jsonl", `\n${JSON.stringify({ event, role, actor, ...fields })}\n`);
}

/** If a fault is looking for a victim of this role, waits for it to strike. */
async function passTrap({ id, fence }) {
  const caught = `caught/${process.pid} ${id} ${fence}`;
  try {
    renameSync(`trap-${role}`, caught);
  } catch (error) {
    if (error.code !== "ENOENT") throw error;
  }
  while (existsSync(caught)) await sleep(50);
}

async function work({ id, fence, payload, raw }) {
  const [seconds, first, later] = payload.script.split(" ");
  const outcome = raw.attempts === 1 ? first : later;
  record("start", { id, fence, attempt: raw.attempts, input: payload });
  await passTrap({ id, fence });
  await sleep(Number(seconds) * 1000);
  record("end", { id, fence, outcome });
  if (outcome !== "succeeded") throw new (outcome === "business" ? BusinessError : Error)("as planned");
  return `${id} ${fence}`;
}

const client = new Client({ url: process.env.DATABASE_URL ?? "sqlite:.orchestrator/acta.db" });
await client.worker(queue, { concurrency: 3 }).handle(queue.split("/")[1], work).run();
