// A property test: generated handlers lose their claim at every request. ACTA_TEST_SEED selects other cases.

import assert from "node:assert/strict";
import { startProxy } from "./proxy.mjs";
import { api, fixture, sharedServer, test } from "./support.mjs";

const server = await sharedServer();
const SEED = Number(process.env.ACTA_TEST_SEED ?? 1);
const HANDLERS = 4;
const WRITES = ["steps", "waits", "children"];

class Declined extends Error {}

/** A tree of actions. Names repeat, but not between parallel branches. */
function generate(seed) {
  let state = Math.imul(seed, 2654435761);
  const below = (count) => Math.floor(((state = (Math.imul(state, 1664525) + 1013904223) >>> 0) / 2 ** 32) * count);
  const block = (depth, branch, isInStep) =>
    Array.from({ length: 1 + below(2) }, () => action(depth, branch, isInStep));
  function action(depth, branch, isInStep) {
    const kinds = ["step", "spawn", isInStep ? "step" : "sleep", "retried"];
    if (depth > 0) kinds.push("catch", "catch", "catch", "loop", "parallel", "outer");
    const [kind, name] = [kinds[below(kinds.length)], branch + "ab"[below(2)]];
    if (kind === "parallel") return { kind, blocks: [0, 1].map((side) => block(depth - 1, branch + side, isInStep)) };
    if (!["catch", "loop", "outer"].includes(kind)) return { kind, name };
    return { kind, name, body: block(depth - 1, branch, isInStep || kind === "outer") };
  }
  return [action(2, "", false), action(2, "", false)];
}

/** Returns the path that it takes. A site is one place in the tree, in one turn of each loop around it. */
async function interpret(job, actions, site, effect) {
  const path = [];
  for (const [index, { kind, name, body, blocks }] of actions.entries()) {
    const here = `${site}/${index}`;
    const inner = (block, part) => interpret(job, block, `${here}.${part}`, effect);
    const step = (options) => job.step(name, () => effect(here, kind), { errors: [Declined], ...options });
    const perform = {
      step,
      retried: () => step({ maxAttempts: 3, backoff: { initial: "1h", max: "1h" } }),
      sleep: () => job.sleep("1h", { step: name }).then(() => here),
      spawn: async () => (await job.spawn(name, [{}], { queue: "plain/children", detached: true })).ids.length,
      catch: () => step().catch((error) => (error instanceof Declined ? inner(body, "caught") : Promise.reject(error))),
      loop: async () => [await inner(body, 1), await inner(body, 2)],
      parallel: () => Promise.all(blocks.map(inner)),
      outer: () => job.step(name, () => inner(body, "in")),
    };
    path.push(await perform[kind]());
  }
  return path;
}

/** Runs the handler without a ledger. */
const UNINTERRUPTED = {
  step: async (_, work) => work(),
  sleep: async () => undefined,
  spawn: async () => ({ ids: [1] }),
};

/** Runs a job for each point. At the points 2n and 2n + 1, it loses its claim before and after its write number n. */
async function interruptAt(context, actions, points) {
  const jobs = new Map();
  const proxy = await startProxy(context, server, async ({ route, method, url, body }) => {
    const id = url.split("/")[2];
    const job = method === "POST" && WRITES.includes(route) && jobs.get(id);
    if (!job || job.writes++ !== job.point >> 1) return undefined;
    const settlements = [{ id, fence: body.fence, outcome: "release" }];
    const release = () => api(server, "POST", `/queues/${queue.name}/settle`, { robot: body.robot, settlements });
    return job.point % 2 ? release : void (await release());
  });
  const { queue, drain, read } = fixture(proxy);
  const added = await queue.enqueueMany(points.map(() => ({ maxAttempts: 1 })));
  added.forEach(({ id }, index) => jobs.set(id, { point: points[index], writes: 0, outcomes: new Map() }));
  const handler = (job) =>
    interpret(job, actions, "", (site, kind) => {
      // A function that may fail does so only the first time, so running it again would change the path.
      const { outcomes } = jobs.get(job.id);
      outcomes.set(site, kind !== "step" && !outcomes.has(site));
      return outcomes.get(site) ? Promise.reject(new Declined(site)) : site;
    });
  for (let rounds = 0; (await drain(handler, { concurrency: 8 })).unfinished > 0; rounds++) {
    assert.ok(rounds < 100, "a job never finishes");
    await server.skip("2h", []);
  }
  return (await read(added)).map((job) => ({ ...job, ...jobs.get(job.id) }));
}

for (let index = 0; index < HANDLERS; index++) {
  const seed = SEED * HANDLERS + index;
  test(`handler ${seed} takes the same path wherever it is interrupted`, { full: index > 0 }, async (context) => {
    const actions = generate(seed);
    const [{ writes }] = await interruptAt(context, actions, [-1]);
    const points = Array.from({ length: 2 * writes }, (_, point) => point);
    for (const { point, outcomes, failure, output } of await interruptAt(context, actions, points)) {
      const visited = new Set();
      const same = (site) => (visited.add(site), outcomes.get(site) ? Promise.reject(new Declined(site)) : site);
      const expected = await interpret(UNINTERRUPTED, actions, "", same);
      assert.deepEqual([point, failure, output, new Set(outcomes.keys())], [point, undefined, expected, visited]);
    }
  });
}
