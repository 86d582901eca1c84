// One job whose handler a test changes between runs, as a deploy does.

import { api, fixture, orchestrator, unique } from "./support.mjs";

export const HOUR_MS = 3_600_000;

export const rest = (job) => job.sleep("1h", { step: "rest" });

export async function oneJob(server, options) {
  const { client, queue, worker } = fixture(server);
  const added = await queue.enqueue(null, options);
  const saved = async () => (await api(server, "GET", `/jobs/${added.id}/steps`)).items;
  const read = () => client.job(added);
  return {
    client,
    queue,
    added,
    read,
    run: (handler) => server.runDue(worker(handler)),
    skip: (duration, handler) => server.skip(duration, worker(handler)),
    /** Returns the job's output, and how many whole hours it took from now. */
    async finish(handler) {
      const start = await server.now();
      await server.skipUntilFinished(added, worker(handler));
      const { output, finishedAt } = await read();
      return [output, Math.round((finishedAt - start) / HOUR_MS)];
    },
    /** Returns the job once it has finished in any way. */
    async outcomeOf(handler) {
      await server.skipUntilFinished(added, worker(handler), { recordFailures: true });
      return read();
    },
    state: async () => (await read()).state,
    signal: (name, payload) => client.signal(added, name, payload),
    runNow: () => orchestrator(server, "jobs", "run-now", added.id),
    steps: async () => Object.fromEntries((await saved()).map(({ name, value }) => [name, value])),
    /** Plays a run of another client, such as the released one, which saves these steps and has this outcome. */
    async play(steps, outcome) {
      const robot = unique("other");
      const [{ fence }] = (await api(server, "POST", `/queues/${queue.name}/claim`, { robot })).items;
      for (const [name, value] of Object.entries(steps))
        await api(server, "POST", `/jobs/${added.id}/steps`, { robot, fence, name, value });
      const settlements = [{ id: added.id, fence, ...outcome }];
      await api(server, "POST", `/queues/${queue.name}/settle`, { robot, settlements });
    },
  };
}

export async function inHours(server, hours) {
  return new Date((await server.now()).getTime() + hours * HOUR_MS).toISOString();
}
