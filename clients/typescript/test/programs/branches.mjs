// A worker whose handler awaits two branches one after the other. In its first run, the branch `ahead` pays and the
// process is killed. In the next, the other branch is the faster.

import { setTimeout as delay } from "node:timers/promises";
import { Client } from "acta-client";
import { DRIVERS } from "../drivers.mjs";

const { QUEUE, SHOP } = process.env;

function gate() {
  let open;
  return { opened: new Promise((resolve) => (open = resolve)), open };
}

async function handle(job) {
  const { driver, awaits, ahead } = job.payload;
  const transaction = DRIVERS[driver]?.({ after: () => undefined }, SHOP) ?? ((work) => work());
  const faster = job.fence === 1 ? ahead : 1 - ahead;
  const [hasRead, hasPaid] = [gate(), gate()];
  // Where a branch reads first, it then finds the earlier step still running.
  const begin = (name) => job.step(name, () => (awaits[0] === "io" ? hasRead.opened : delay(1)));
  const shared = awaits.includes("shared step") && begin("rate");
  const own = awaits.includes("own step") && [begin("reserve-0"), begin("reserve-1")];
  const branch = async (person) => {
    const io = () => (person === faster ? delay(1).then(hasRead.open) : hasPaid.opened.then(() => delay(1)));
    for (const what of awaits) await (what === "io" ? io() : shared || own[person]);
    const pay = (connection) => job.step("pay", () => console.log(person), connection && { connection });
    await transaction(pay).finally(hasPaid.open);
    if (job.fence === 1) process.kill(process.pid, "SIGKILL");
  };
  const [first, second] = [branch(0), branch(1)];
  await first;
  await second;
}

await new Client().worker(QUEUE).handle(handle).run({ untilIdle: true });
process.exit();
