// An isolated worker whose handlers make requests of their own, before and after the private server's death.

import { readFileSync } from "node:fs";
import { Client } from "acta-client";

const childrenOf = (pid) => readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ").filter(Boolean);

const worker = new Client().worker("plain/work", { isolation: { module: import.meta.url } });
worker.handle(async (job) => {
  const pid = await job.step("before", () => process.pid);
  const server = childrenOf(process.ppid).find((each) => Number(each) !== pid);
  await job.step("after", () => process.kill(Number(server), "SIGKILL"));
  return { pid, children: childrenOf(pid) };
});
await worker.run({ untilIdle: true });
