// The TypeScript application of private.py. Its arguments are a task and a number, and it prints the task's seconds.

import { createRequire } from "node:module";

const { Client } = createRequire(new URL("../../clients/typescript/package.json", import.meta.url))("acta-client");

const [task, count] = [process.argv[2], Number(process.argv[3])];
const client = new Client();
const queue = client.queue("plain/q0");

const namesOf = (queues) => Array.from({ length: queues }, (_, number) => `plain/q${number}`);
const workerOf = (queues) => client.worker(namesOf(queues), { concurrency: 24 }).handle(() => undefined);

let left = count;
async function enqueueTheRest() {
  while (left-- > 0) await queue.enqueue();
}

if (task === "drain") await queue.enqueueMany(Array(count).fill({}));
else if (task === "work") for (const name of namesOf(count)) await client.queue(name).enqueue();
else if (task !== "first") await queue.enqueue();

const began = performance.now();
if (task === "first" || task === "enqueue") await enqueueTheRest();
else if (task === "enqueue-16") await Promise.all(Array.from({ length: 16 }, enqueueTheRest));
else if (task === "drain") await workerOf(1).run({ untilIdle: true });
console.log((performance.now() - began) / 1000);

if (task === "work") await workerOf(count).run();
else if (task === "web") setInterval(() => {}, 1000);
