// A whole application for a bundler. It neither awaits at the top level nor exports its worker.

import { execFileSync } from "node:child_process";
import { setTimeout as delay } from "node:timers/promises";
import { trace } from "@opentelemetry/api";
import { BusinessError, Client, encryption } from "acta-client";
import { startServer } from "acta-client/testing";
import { registerTracing } from "./register-tracing.mjs";

const { ACTA_URL, QUEUE, HEALTH, KEYS } = process.env;
const traceId = () => trace.getActiveSpan().spanContext().traceId;

/** Blocks the event loop until the lease has been renewed twice and the probe has answered. */
function block({ id }) {
  const source = `
    for (const ends = new Set(); ends.size < 3; await new Promise((resolve) => setTimeout(resolve, 50)))
      ends.add((await (await fetch("${ACTA_URL}/jobs/${id}")).json()).leaseExpiresAt);
    process.stdout.write(await (await fetch("http://${HEALTH}")).text());`;
  return [
    String(execFileSync(process.execPath, ["--input-type=module", "--eval", source], { timeout: 60_000 })),
    traceId(),
  ];
}

async function main() {
  registerTracing();
  const client = new Client({ logger: { warn: console.warn, error() {} }, middleware: [encryption({ keys: KEYS })] });
  const blocking = client.worker([QUEUE, `${QUEUE}-blocking`], { health: HEALTH, lease: 600 }).handle(block);
  const isolated = client.worker(QUEUE, { isolation: { module: process.argv[1] } }).handle(async (job) => {
    // A loop with its own I/O clashes unless the client finds the handler in the async stack.
    for (const turn of [0, 1]) await delay(1).then(() => job.step("turn", () => turn));
    throw new BusinessError("no", { details: [process.ppid, traceId()] });
  });
  await isolated.run({ untilIdle: true });
  await blocking.run({ untilIdle: true });
  await (await startServer()).stop();
}

void main();
