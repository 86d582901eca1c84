// A property test: handlers are edited at random between their runs. ACTA_TEST_SEED selects other cases.

import assert from "node:assert/strict";
import { all, fixture, sharedServer, test } from "./support.mjs";
import { HOUR_MS } from "./waiting.mjs";

const server = await sharedServer();
const SEED = Number(process.env.ACTA_TEST_SEED ?? 1);
const JOBS = 20;
const EDITED_RUNS = 8;
const SIGNALS = ["a", "b"];
// A run's times are those of its claim, and the run itself takes a moment.
const RUN_MS = 60_000;

/** A handler as a list of stages. A stage is a list of parallel branches, and a branch is a list of actions. */
class Program {
  stages = [];
  #state;
  #actions = 0;

  constructor(seed) {
    this.#state = seed;
    for (let count = 0; count < 6; count++) this.#insert(this.#newAction());
  }

  below(count) {
    this.#state = (Math.imul(this.#state, 1664525) + 1013904223) >>> 0;
    return Math.floor((this.#state / 2 ** 32) * count);
  }

  pick(list) {
    return list[this.below(list.length)];
  }

  edit() {
    this.pick([
      () => this.#insert(this.#newAction()),
      () => this.#remove(),
      () => this.#insert(this.#remove() ?? this.#newAction()),
      () => this.pick(this.stages)?.reverse(),
    ])();
  }

  #newAction() {
    const kind = this.pick(["step", "sleep", "sleep", "signal", "signal", "timed signal"]);
    return { kind, name: `${kind} ${this.#actions++}`, ms: (1 + this.below(12)) * HOUR_MS, signal: this.pick(SIGNALS) };
  }

  #insert(action) {
    const stage = this.pick(this.stages);
    const [list, item] = this.pick([
      [this.stages, [[action]]],
      ...(stage
        ? [
            [stage, [action]],
            [this.pick(stage), action],
          ]
        : []),
    ]);
    list.splice(this.below(list.length + 1), 0, item);
  }

  #remove() {
    const branch = this.pick(this.stages.flat().filter(({ length }) => length > 0));
    return branch?.splice(this.below(branch.length), 1)[0];
  }
}

/** What a job has seen in all its runs, which checks each new sight. */
class Witness {
  #reachedAtMs = new Map();
  #results = new Map();
  #takers = new Map();

  async perform(job, { kind, name, ms, signal }, counts) {
    const nowMs = Date.parse(job.raw.claimedAt);
    if (!this.#reachedAtMs.has(name)) this.#reachedAtMs.set(name, nowMs);
    if (kind === "step") return job.step(name, () => job.fence);
    const result = await (kind === "sleep"
      ? job.sleep(ms, { step: name })
      : job.waitForSignal(signal, { step: name, timeout: kind === "signal" ? undefined : ms }));

    if (this.#results.has(name)) return assert.equal(result, this.#results.get(name), `${name} has changed its result`);
    this.#results.set(name, result);
    if (result === undefined) {
      assert.notEqual(kind, "signal", `${name} has timed out without a timeout`);
      assert.ok(nowMs + RUN_MS >= this.#reachedAtMs.get(name) + ms, `${name} has ended early`);
      counts[kind]++;
    } else {
      assert.ok(result.startsWith(signal), `${name} has got the signal ${result}`);
      assert.equal(this.#takers.get(result), undefined, `${name} has used the signal ${result} again`);
      this.#takers.set(result, name);
      counts.signal++;
    }
  }
}

test(`no edit ends a named wait early or uses a signal twice (seed ${SEED})`, { full: true }, async (context) => {
  const { client, queue, worker } = fixture(server);
  const programs = Array.from({ length: JOBS }, (_, index) => new Program(Math.imul(SEED * JOBS + index, 2654435761)));
  const witnesses = programs.map(() => new Witness());
  const counts = { sleep: 0, signal: 0, "timed signal": 0, edits: 0 };
  await queue.enqueueMany(programs.map((_, payload) => ({ payload })));

  const working = worker(async (job) => {
    const [program, witness] = [programs[job.payload], witnesses[job.payload]];
    for (let edits = job.fence > 1 && job.fence <= EDITED_RUNS ? 2 : 0; edits > 0; edits--, counts.edits++)
      program.edit();
    const follow = async (branch) => {
      for (const action of branch) await witness.perform(job, action, counts);
    };
    for (const stage of program.stages) await Promise.all(stage.map(follow));
  });
  const unfinished = async () => (await all(queue.find())).filter(({ state }) => state !== "succeeded");
  for (let round = 0, jobs; (jobs = await unfinished()).length > 0; round++) {
    assert.ok(round < 100, `${jobs.length} jobs never finish`);
    await server.skip("7h", working);
    for (const job of await unfinished()) {
      const signal = programs[job.payload].pick(SIGNALS);
      await client.signal(job, signal, `${signal} ${round}`);
    }
  }
  context.diagnostic(JSON.stringify(counts));
  for (const [what, count] of Object.entries(counts)) assert.ok(count > 0, `no case has covered: ${what}`);
});
