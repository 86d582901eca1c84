// A failure that the handler has acted on is saved, and later runs get the same error.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { inspect } from "node:util";
import { ApiError, BusinessError, encryption, Suspension, SystemError } from "acta-client";
import { z } from "zod";
import { startProxy } from "./proxy.mjs";
import { api, fixture, numbered, sharedServer, test } from "./support.mjs";
import { oneJob, rest } from "./waiting.mjs";

const server = await sharedServer();
const throwing = (error) => () => Promise.reject(error);

class Declined extends Error {
  #secret = "private";
  code = "declined";
  card = { last: [4, 2], expires: new Date(0), limit: 2n ** 64n };
  socket = new Map();

  get reason() {
    return this.#secret;
  }

  describe() {
    return `${this.code}: ${this.message}`;
  }

  reveal() {
    return this.#secret;
  }
}

/** The step fails only in the first run. `use` gets its error in that run and in the next. */
async function replay(error, use, options) {
  const { outcomeOf, ...others } = await oneJob(server);
  const seen = [];
  const job = await outcomeOf(async (job) => {
    try {
      await job.step("card", job.fence === 1 ? throwing(error) : () => "charged", options);
    } catch (caught) {
      seen.push(use(caught));
    }
    await rest(job);
  });
  return { ...others, outcomeOf, job, seen };
}

test("a caught failure is saved before the next step, so the customer is not invoiced and charged", async () => {
  const { outcomeOf, steps } = await oneJob(server);
  const calls = [];
  const job = await outcomeOf(async (job) => {
    try {
      return await job.step("card", () => (calls.push("card"), assert.notEqual(job.fence, 1)));
    } catch {
      await job.step("invoice", () => calls.push("invoice"));
    }
    assert.notEqual(job.fence, 1);
    return "invoiced";
  });
  assert.deepEqual([job.output, calls], ["invoiced", ["card", "invoice"]]);
  assert.deepEqual(Object.keys(await steps()), ["acta.wait:failed:card", "invoice"]);
});

for (const [what, make] of Object.entries({
  "a built-in error with a cause": () => new TypeError("fetch failed", { cause: new RangeError("inner") }),
  "an AggregateError": () => new AggregateError([new SyntaxError("one"), "two"], "all failed"),
  "an error of the system": () => readFile("/no/such/file").catch((error) => error),
  "a DOMException": () => new DOMException("too slow", "TimeoutError"),
  "a BusinessError": () => new BusinessError("no", { code: "declined", details: { cents: 5 } }),
  "a SystemError with a Date": () => new SystemError("busy", { retryAfter: "5s", details: new Date(0) }),
  "an ApiError": () => new ApiError("is missing", 400, "invalid", "name"),
  "a string": () => "declined",
  undefined: () => undefined,
  "a plain object": () => ({ status: 402, hint: undefined, ratio: NaN }),
})) {
  test(`${what} is replayed without a declaration`, async () => {
    const error = await make();
    const view = (caught) => [caught, caught?.constructor, caught?.cause, caught?.errors, caught?.code, String(caught)];
    const { job, seen } = await replay(error, view);
    assert.deepEqual([job.failure, seen], [undefined, [view(error), view(error)]]);
  });
}

test("this package's own errors are saved in the form that every language replays", async () => {
  const { steps } = await replay(new SystemError("busy", { code: "429", details: [1], retryAfter: 5 }), Boolean);
  const saved = { kind: "system", message: "busy", code: "429", details: [1], retryAfter: "5ms" };
  assert.deepEqual((await steps())["acta.wait:failed:card"], saved);
});

test("a declared class is replayed with its data, getters and methods", async () => {
  const view = (error) => [error instanceof Declined, error.card, error.reason, error.describe(), error.stack];
  const { job, seen } = await replay(new Declined("no funds"), view, { errors: [Declined] });
  assert.deepEqual([job.state, seen.length, seen[1]], ["succeeded", 2, seen[0]]);
});

test("an undeclared class is replayed for a handler that looks only at its data", async () => {
  const view = (error) => [
    [error.message, error.code, error.card, error.reason, error.absent, `${error}`],
    [error instanceof Suspension, error instanceof BusinessError, inspect(error).includes("no funds")],
  ];
  const { job, seen } = await replay(new Declined("no funds"), view);
  assert.deepEqual([job.state, seen.length, seen[1]], ["succeeded", 2, seen[0]]);
});

for (const [what, use, errors, message] of [
  ["tests an undeclared class", (error) => error instanceof Declined, [], /add `errors: \[Declined\]`.*`jobs restart`/],
  ["compares its constructor", (error) => error.constructor === Declined, [], /errors: \[Declined\]/],
  ["calls its method", (error) => error.describe(), [], /`describe` could not be saved.*errors: \[Declined\]/],
  ["reads what was not saved", (error) => error.socket, [Declined], /`socket` could not be saved/],
  ["needs a private field", (error) => error.reveal(), [Declined], /`reveal` could not be saved/],
]) {
  test(`a replay that ${what} fails for good, even if it catches that`, async () => {
    const careless = (error) => {
      try {
        return use(error);
      } catch {
        return "another path";
      }
    };
    const { job } = await replay(new Declined("no funds"), careless, { errors });
    assert.deepEqual([job.state, job.failure.code, job.failure.step], ["failed", "unknown-error-class", "card"]);
    assert.match(job.failure.message, message);
  });
}

test("an error whose class only shares its name with a declared one is not advised to be declared", async () => {
  const { error } = z.number().safeParse("a");
  for (const use of [(error) => error instanceof z.ZodError, (error) => error.constructor]) {
    const { job } = await replay(error, use, { errors: [z.ZodError] });
    assert.match(job.failure.message, /with ZodError, .*inside the step's function.*restart the job from that step$/);
    assert.doesNotMatch(job.failure.message, /add `errors|not the declared one/);
  }
});

test("the first advice for an undeclared ZodError is not to declare it", async () => {
  const { job } = await replay(z.number().safeParse("a").error, (error) => error instanceof z.ZodError);
  assert.match(job.failure.message, /`_zod` could not be saved; catch the error inside the step's function/);
});

test("a job continues once the class is declared, also if the error has passed through an outer step", async () => {
  const { client, added, outcomeOf } = await oneJob(server);
  const handler = (errors) => async (job) => {
    const inner = async () => {
      const error = await job.step("inner", throwing(new Declined("no"))).catch((error) => error);
      await job.step("note", () => null);
      throw job.fence === 1 ? await job.holdLimit(1) : error;
    };
    const error = await job.step("outer", inner, { errors }).catch((error) => error);
    await rest(job);
    return error instanceof Declined && error.describe();
  };
  assert.equal((await outcomeOf(handler([]))).failure.code, "unknown-error-class");
  await client.restart(added);
  assert.equal((await outcomeOf(handler([Declined]))).output, "declined: no");
});

test("a failure of another language is replayed only if it needs no class", async () => {
  const python = { language: "python", name: "shop.Declined" };
  for (const [value, expected] of [
    [{ kind: "business", message: "no", class: python }, "BusinessError"],
    [{ kind: "system", message: "late", code: "step-timeout" }, "StepTimeoutError"],
    [{ kind: "system", message: "no", class: python }, "unknown-error-class"],
    [{ kind: "system", message: "cancelled", abandonedAfter: 5 }, "step-abandoned"],
  ]) {
    const { play, outcomeOf } = await oneJob(server);
    await play({ "acta.wait:failed:card": value }, { outcome: "release" });
    const job = await outcomeOf((job) => job.step("card", () => "charged").catch(({ name }) => name));
    assert.equal(job.output ?? job.failure.code, expected);
  }
});

test("a saved failure that ends a run fails the job at once, in that run or a later one", async () => {
  for (const act of [(job) => job.step("refund", () => null), rest]) {
    const { outcomeOf } = await oneJob(server);
    const job = await outcomeOf(async (job) => {
      const cause = await job.step("card", throwing(new Declined("no funds"))).catch((error) => error);
      await act(job);
      throw new Error("gave up", { cause });
    });
    assert.deepEqual([job.state, job.attempts, job.failure.step], ["failed", 1, "card"]);
    assert.match(job.failure.message, /gave up/);
  }
});

test("an uncaught failure retries the job, although other branches go on", async () => {
  for (const wrap of [(job, work) => work(), (job, work) => job.step("outer", work)]) {
    const { outcomeOf, steps } = await oneJob(server);
    const calls = [];
    const job = await outcomeOf((job) =>
      wrap(job, () => {
        const other = async () => {
          for (let turn = 0; turn < 4; turn++) await job.step("other", () => calls.push(turn));
        };
        return Promise.all([job.step("flaky", () => assert.notEqual(job.fence, 1)), other()]);
      }),
    );
    assert.deepEqual([job.state, calls], ["succeeded", [0, 1, 2, 3]]);
    assert.ok(!Object.keys(await steps()).some((name) => name.includes("failed")));
  }
});

test("a step that outlives a failed branch finishes with the steps inside it", async () => {
  const { outcomeOf } = await oneJob(server);
  const { output } = await outcomeOf(async (job) => {
    let tries = 0;
    const inner = () =>
      job.step("inner", () => (tries++ ? job.fence : assert.fail("busy")), { maxAttempts: 2, backoff: "none" });
    const outer = () =>
      delay(50)
        .then(() => job.log("late"))
        .then(inner)
        .catch(() => "fallback");
    return Promise.all([job.step("flaky", () => assert.notEqual(job.fence, 1) ?? "second"), job.step("outer", outer)]);
  });
  assert.deepEqual(output, ["second", 1]);
});

test("a failure that allSettled has caught is saved", async () => {
  const { outcomeOf } = await oneJob(server);
  const job = await outcomeOf(async (job) => {
    const steps = [job.step("flaky", () => assert.notEqual(job.fence, 1)), job.step("slow", () => delay(20))];
    const settled = await Promise.allSettled([...steps, rest(job).catch(Boolean)]);
    return settled[0].status;
  });
  assert.equal(job.output, "rejected");
});

test("a hold after a failure does not save it", async () => {
  const { outcomeOf } = await oneJob(server);
  const call = (job) => job.step("call", () => (job.fence === 1 ? assert.fail("429") : "sent"));
  assert.equal((await outcomeOf((job) => call(job).catch(() => job.holdLimit("1m")))).output, "sent");
});

test("a failure that cannot be saved lets nothing begin after it", async (context) => {
  const proxy = await startProxy(context, server, ({ body }) => (body?.name?.includes("failed") ? 413 : undefined));
  const { client, queue, drain } = fixture(proxy);
  const added = await queue.enqueue();
  const calls = [];
  await drain(async (job) => {
    for (const name of ["card", "invoice", "mail"])
      await job.step(name, () => assert.fail(calls.push(name))).catch(Boolean);
  });
  assert.deepEqual([(await client.job(added)).failure.code, calls], ["invalid-outcome", ["card"]]);
});

test("a saved failure is encrypted, and a huge one is saved without its large parts", async () => {
  const middleware = [encryption({ keys: Buffer.alloc(32, "k").toString("base64") })];
  const { client, queue, worker } = fixture(server, { middleware });
  const added = await queue.enqueue();
  const error = Object.assign(new Error("card 4242 4242"), { body: "\0".repeat(2_000_000), status: 402 });
  const handler = async (job) => {
    const { message, status } = await job.step("card", throwing(error)).catch((caught) => caught);
    await rest(job);
    return [message, status];
  };
  await server.skipUntilFinished(added, worker(handler));
  assert.deepEqual(await client.result(added), ["card 4242 4242", 402]);
  assert.doesNotMatch(JSON.stringify(await api(server, "GET", `/jobs/${added.id}/steps`)), /4242 4242/);
});

test("each job of a batch saves and replays its own failures", async () => {
  const { client, queue } = fixture(server);
  const added = await queue.enqueueMany(numbered(3, { name: "row", backoff: "none" }));
  const work = async (job) => {
    const charge = job.step("card", () => (job.fence === 1 ? Promise.reject(new Declined("no")) : "charged"));
    if (job.payload === 0) return Promise.all([charge, job.step("a", () => 1).then(() => job.step("b", () => 2))]);
    const error = await charge.catch((caught) => caught);
    await rest(job);
    return job.payload === 1 ? error.code : error;
  };
  const worker = client.worker(queue).handleBatch("row", { size: 3 }, (jobs) => jobs.map(work));
  await server.skip("1d", worker, { recordFailures: true });
  const [retried, caught, returned] = await Promise.all(added.map((job) => client.job(job)));
  assert.deepEqual([retried.output, caught.output], [["charged", 2], "declined"]);
  assert.deepEqual([returned.state, returned.attempts, returned.failure.step], ["failed", 1, "card"]);
  assert.notEqual(returned.failure.code, "unknown-error-class");
});
