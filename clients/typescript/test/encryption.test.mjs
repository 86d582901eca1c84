import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { inspect } from "node:util";
import { BusinessError, Client, defineJob, encryption, ValidationError } from "acta-client";
import Sqlite from "better-sqlite3";
import { drizzle } from "drizzle-orm/better-sqlite3";
import * as v from "valibot";
import { decode } from "../dist/model/json.js";
import { connect, ddl, migrate, postgresDatabase } from "./databases.mjs";
import {
  all,
  api,
  endsOf,
  fixture,
  node,
  orchestrator,
  PACKAGE,
  sharedServer,
  start,
  test,
  unique,
} from "./support.mjs";

const MEMBER = "acta.encrypted";
const VECTORS = JSON.parse(readFileSync(join(PACKAGE, "../../tests/inputs/envelopes.json"), "utf8"));
const KEY = VECTORS.key;
const NEW_KEY = randomBytes(32).toString("base64");
const SECRET = unique("secret");
const [TAMPERED] = VECTORS.damaged;
const [FOREIGN] = VECTORS.missingKey;

const withKeys = (keys, readable) => ({ middleware: [encryption({ keys, readable })] });
const server = await sharedServer(withKeys(KEY));
const keyed = (keys = KEY, options = {}) => fixture(server, { ...withKeys(keys), ...options });
const keyless = fixture(server).client;

/** Searches the ledger's files. Finding `readable` there shows that the search works. */
function assertSecretIsNotStored(readable) {
  const paths = readdirSync(server.root, { recursive: true }).map((name) => join(server.root, name));
  const bytes = Buffer.concat(paths.filter((path) => statSync(path).isFile()).map((path) => readFileSync(path)));
  assert.deepEqual([bytes.includes(readable), bytes.includes(SECRET)], [true, false]);
}

test("the shared vectors", () => {
  for (const { scope, plain, readable, envelope } of VECTORS.valid) {
    const { cipher } = encryption({ keys: KEY, readable });
    assert.equal(
      scope ? cipher.encrypt("it", plain, scope) : cipher.encryptPayload("it", plain),
      JSON.stringify(envelope),
    );
    assert.deepEqual(cipher.decrypt("it", envelope), decode(plain));
  }
  const { cipher } = encryption({ keys: KEY });
  for (const envelope of VECTORS.damaged) assert.throws(() => cipher.decrypt("it", envelope), { reason: "damaged" });
  for (const envelope of VECTORS.missingKey)
    assert.throws(() => cipher.decrypt("it", envelope), { reason: "missing-key" });
});

test("readable fields may overlap or have odd names, and must match the encrypted value", () => {
  const readable = ["/a~1b~0", "/in/x", "/in", "/__proto__/x", "/constructor", "/list", "/large", "/hidden/x"];
  const { cipher } = encryption({ keys: KEY, readable });
  const shown = '"a/b~":null,"in":{"x":1,"y":2},"__proto__":{"x":0},"list":[{"x":1}],"large":1e+21';
  const plain = `{${shown},"hidden":{"y":1}}`;
  const json = cipher.encryptPayload("it", plain);
  assert.ok(json.endsWith(`",${shown}}`), json);
  const change = (members) => cipher.decrypt("it", { ...decode(json), ...members });
  assert.deepEqual(change({ large: 10n ** 21n, in: { y: 2 } }), decode(plain));
  for (const members of [{ list: [{}] }, { list: [] }, { large: {} }])
    assert.throws(() => change(members), { reason: "damaged" });
});

test("a wrong configuration is refused, and nothing shows a key", () => {
  for (const keys of [undefined, "", " ,\n", 7]) assert.throws(() => encryption({ keys }), /openssl rand/);
  for (const bad of [KEY.slice(4), `${KEY}!`]) {
    const message = "encryption key 2 is not 32 bytes in standard base64; make one with `openssl rand -base64 32`";
    assert.throws(() => withKeys(`${KEY},${bad}`), { message });
  }
  for (const readable of ["/a", [""], ["a"], [`/${MEMBER}/a`]])
    assert.throws(() => withKeys(KEY, readable), ValidationError);
  const { middleware } = withKeys(KEY);
  assert.throws(() => new Client({ middleware: [...middleware, ...middleware] }), /second encryption/);
  assert.throws(() => keyless.worker("mail", { middleware }), /the client's middleware/);
  assert.doesNotMatch(inspect(middleware, { depth: null, showHidden: true }), /AAECAw|Buffer|Uint8Array/);
});

test("a workflow and its middleware see plain values, and the ledger has none", async () => {
  const seen = [];
  const spy = {
    enqueue: ({ items }, next) => (seen.push(items[0].payload), next()),
    handle: (job, next) => (seen.push(job.payload), next()),
    handleBatch: ([job], next) => (seen.push(job.payload), next()),
  };
  const { client, queue } = fixture(server, {
    middleware: [spy, encryption({ keys: KEY, readable: ["/tenant"] }), spy],
  });
  const payload = { tenant: unique(), card: SECRET, large: 2n ** 70n };
  const flow = defineJob({ name: "flow", queue: queue.name, schema: v.looseObject({ card: v.string() }) });
  const worker = client.worker(queue).handleBatch("echo", { size: 5 }, (jobs) => jobs.map((job) => job.payload));
  worker.handle(flow, async (job) => {
    const step = await job.step("copy", () => job.payload);
    await job.spawn("child", [{ name: "echo", payload }]);
    const [child] = await all((await job.waitForChildren({ step: "all" })).results());
    const [dependency] = await all(job.dependencies());
    await job.sleep("1m", { step: "rest" });
    return [step, child.payload, child.output, dependency.output, await job.waitForSignal("go", { step: "go" })];
  });
  const after = await queue.enqueueMany([{ name: "echo", payload }]);
  const added = await client.enqueue(flow, payload, { after });
  await client.signal(added, "go", payload);
  await server.skipUntilFinished(added, worker);

  const output = Array(5).fill(payload);
  assert.deepEqual(await client.result(added), output);
  for (const jobs of [client.follow(added), queue.find({ name: "flow" })])
    assert.deepEqual((await all(jobs))[0].output, output);
  assert.deepEqual((await all(client.children(added)))[0].output, payload);
  for (const value of seen) assert.deepEqual(value, payload);
  await server.assertEnqueued(flow, { payload });
  assertSecretIsNotStored(payload.tenant);

  const { state, raw } = await keyless.job(added);
  assert.deepEqual([state, Object.keys(raw.payload)], ["succeeded", [MEMBER, "tenant"]]);
  await assert.rejects(keyless.result(added), { name: "DecryptionError", message: new RegExp(VECTORS.keyId) });
});

test("outputs, steps and signals have the scopes that other clients use", async () => {
  const { client, queue, drain } = keyed();
  const { id } = await queue.enqueue();
  await client.signal(id, "go", 1);
  await drain((job) => job.step("one", () => 1).then(() => job.waitForSignal("go", { step: "go" })));
  const { items } = await api(server, "GET", `/jobs/${id}/steps`);
  const steps = Object.fromEntries(items.map(({ name, value }) => [name, value]));
  const sealed = (scope) => decode(encryption({ keys: KEY }).cipher.encrypt("it", "1", scope));
  assert.deepEqual(
    [steps.one, steps["wait:1"].payload, (await keyless.job(id)).output],
    [`${id} one`, id, id].map(sealed),
  );
});

test("a schedule's payload is encrypted, and reaches an on-failure handler", async () => {
  const { queue, worker } = keyed();
  const seen = new Set();
  const failing = worker(() => Promise.reject(new BusinessError("no"))).onFailure((job) => void seen.add(job.payload));
  await queue.schedule("hourly", { schedule: "@every 1h", payload: SECRET });
  await server.skip("61m", failing, { recordFailures: true });
  await queue.unschedule("hourly");
  assert.deepEqual([...seen], [SECRET]);
  assertSecretIsNotStored("hourly");
});

test("a schedule without a payload is not run by a worker without the key", { full: true }, async () => {
  const { queue } = keyed();
  await queue.schedule("empty", { schedule: "@every 1h" });
  const worker = keyless.worker(queue.name).handle(() => "plain");
  await server.skip("61m", worker);
  await queue.unschedule("empty");
  const [{ payload, attempts }] = await all(queue.find());
  assert.deepEqual([payload, attempts], [null, 0]);
});

test("an outbox row is encrypted within a synchronous transaction", async () => {
  const { queue } = keyed();
  const file = join(server.root, "application.db");
  const database = new Sqlite(file).exec(await ddl("sqlite"));
  const connection = { dialect: "sqlite", query: (sql, parameters) => database.prepare(sql).run(...parameters) };
  database.transaction(() => void queue.enqueue(SECRET, { connection, key: "staged" }))();
  database.close();
  assertSecretIsNotStored("staged");
  await orchestrator(server, "outbox", "relay", "--source", `sqlite:${file}`, "--until-idle");
  await server.assertEnqueued(queue, { payload: SECRET });
});

test("a PostgreSQL transaction adds the same envelope as HTTP", async (context) => {
  const url = await postgresDatabase(context);
  const own = await start({ args: await migrate(url) });
  context.after(own.stop);
  const { client, queue } = fixture(own, withKeys(KEY));
  const connection = await connect(context, url);
  await connection.query("BEGIN");
  const added = await queue.enqueue(SECRET, { connection, dedupKey: "one" });
  await connection.query("COMMIT");
  assert.deepEqual(await queue.enqueue(SECRET, { dedupKey: "one" }), { ...added, created: false });
  const { payload, raw } = await client.job(added);
  assert.deepEqual([payload, Object.keys(raw.payload)], [SECRET, [MEMBER]]);
});

test("duplicates and repeats are recognised", async () => {
  const { queue } = keyed();
  for (const options of [{ dedupKey: "one" }, { idempotencyKey: unique() }]) {
    const first = await queue.enqueue(SECRET, options);
    assert.deepEqual(await queue.enqueue(SECRET, options), { ...first, created: false });
  }
  assert.equal((await queue.enqueue("other", { dedupKey: "one" })).payloadDiffers, true);
});

test("after a rotation, old and plain jobs run, and nothing is encrypted twice", async () => {
  const old = keyed();
  const { queue, drain } = keyed(`${NEW_KEY},\n ${KEY}`, { queue: old.queue.name });
  const first = await old.queue.enqueue("old");
  const copy = await queue.enqueue((await keyless.job(first)).payload);
  const added = [first, copy, await keyless.queue(queue.name).enqueue("plain"), await queue.enqueue()];
  await assert.rejects(queue.enqueue(FOREIGN), { reason: "missing-key" });
  await drain((job) => job.payload ?? undefined);
  const jobs = await keyed(NEW_KEY).read(added);
  assert.deepEqual(
    jobs.map((job) => job.output),
    ["old", "old", "plain", undefined],
  );
  assert.equal(jobs[1].payload, "old");
  await assert.rejects(old.client.result(added[2]), { reason: "missing-key" });
});

/** Stands for a large backlog: without their reason, the jobs that a worker gives back are due again at once. */
function removeDelays(context, { http }) {
  const send = http.send.bind(http);
  context.mock.method(http, "send", (request, scope) => {
    const body = request.body?.replaceAll(/,"reason":"missing-key","message":"[^"]+"/g, "");
    return send({ ...request, body }, scope);
  });
}

test("jobs without their key that keep coming back do not keep a worker from its next queue", async (context) => {
  const [{ client, queue }, next] = [fixture(server), fixture(server).queue];
  await queue.enqueue(FOREIGN);
  await server.runDue(client.worker(queue).handle(assert.fail));
  await server.skip("1m", []);
  const own = await next.enqueue();
  removeDelays(context, client);
  const worker = client.worker([queue, next]).handle(() => void worker.stop());
  await worker.run({ untilIdle: true });
  assert.equal((await client.job(own)).state, "succeeded");
});

test("a hold on an encrypted job is not taken for a missing key", async () => {
  const { queue, worker } = keyed();
  const added = await queue.enqueue(SECRET);
  await server.runDue(worker((job) => job.holdLimit("1h")));
  assert.deepEqual(await endsOf(server, added), ["held"]);
});

const ECHOES = {
  "a handler": (worker) => worker.handle("echo", (job) => job.payload),
  "a batch handler": (worker) => worker.handleBatch("echo", { size: 9 }, (jobs) => jobs.map((job) => job.payload)),
};

for (const [handler, echo] of Object.entries(ECHOES)) {
  for (const [lack, options] of Object.entries({ "no encryption": {}, "another key": withKeys(NEW_KEY) })) {
    test(`${handler} with ${lack} leaves jobs for another worker, and goes on`, async () => {
      const { client, queue, warnings } = fixture(server, options);
      const items = Array(3).fill({ name: "echo", payload: SECRET, maxAttempts: 1 });
      const [left] = await server.client.queue(queue.name).enqueueMany(items);
      const own = await queue.enqueue("own", { name: "echo" });
      await echo(client.worker(queue)).run({ untilIdle: true });
      assert.deepEqual([(await client.job(own)).output, (await client.job(left)).attempts], ["own", 0]);
      const [warning, ...more] = warnings.filter((line) => line.includes(VECTORS.keyId));
      assert.match(warning, new RegExp(`^${left.id} is left for another worker.*add it to encryption`));
      assert.deepEqual(more, []);
      assert.equal((await endsOf(server, left))[0], "missing-key");
      await server.skipUntilFinished(left, echo(server.client.worker(queue)));
      assert.equal(await server.client.result(left), SECRET);
    });
  }

  test(`${handler} gets past jobs without their key that keep coming back`, async () => {
    const { client, queue } = fixture(server);
    await queue.enqueueMany(Array(100).fill({ name: "echo", payload: FOREIGN }));
    const own = await queue.enqueue("own", { name: "echo" });
    const stop = new AbortController();
    const run = echo(client.worker(queue, { concurrency: 2 })).run({ signal: stop.signal });
    const output = await client.result(own, { timeout: "30s" }).finally(() => stop.abort());
    await run;
    assert.equal(output, "own");
  });

  test(`a run until idle with ${handler} ends although jobs without their key keep coming back`, async (context) => {
    const { client, queue } = fixture(server);
    const own = { name: "echo", payload: "own" };
    await queue.enqueueMany([own, ...Array(40).fill({ name: "echo", payload: FOREIGN })]);
    removeDelays(context, client);
    const worker = echo(client.worker(queue, { concurrency: 2 }));
    const remainder = await worker.run({ untilIdle: true, signal: AbortSignal.timeout(30_000) });
    assert.deepEqual([remainder?.reason, remainder?.unfinished, remainder?.states.succeeded], ["undecryptable", 40, 1]);
    for await (const job of queue.find()) assert.equal(job.attempts, job.payload === "own" ? 1 : 0);
  });

  test(`a tampered payload fails its job alone, and does not reach ${handler}`, async () => {
    const { client, queue, read } = keyed();
    const payloads = ["intact", ...VECTORS.damaged];
    const added = await keyless.queue(queue.name).enqueueMany(payloads.map((payload) => ({ name: "echo", payload })));
    await echo(client.worker(queue)).run({ untilIdle: true });
    const [intact, ...damaged] = await read(added);
    assert.equal(intact.output, "intact");
    for (const { failure } of damaged) assert.deepEqual([failure.kind, failure.code], ["business", "undecryptable"]);
  });
}

/** Each adds a job that comes upon an envelope in the middle of its run. */
const ENCOUNTERS = {
  step: {
    async add(queue, value) {
      const { id } = await queue.enqueue();
      await api(server, "POST", `/queues/${queue.name}/claim`, { robot: "other" });
      await api(server, "POST", `/jobs/${id}/steps`, { robot: "other", fence: 1, name: "saved", value });
      const settlements = [{ id, fence: 1, outcome: "release" }];
      await api(server, "POST", `/queues/${queue.name}/settle`, { robot: "other", settlements });
      return id;
    },
    read: (job) => job.step("saved", () => "again"),
  },
  signal: {
    async add(queue, value) {
      const added = await queue.enqueue();
      await keyless.signal(added, "go", value);
      return added;
    },
    read: (job) => job.waitForSignal("go", { step: "go" }),
  },
  dependency: {
    async add(queue, value) {
      const other = fixture(server);
      const after = await other.queue.enqueue();
      await other.drain(() => value);
      return queue.enqueue(null, { after });
    },
    read: (job) => all(job.dependencies()),
  },
};

for (const [what, { add, read }] of Object.entries(ENCOUNTERS)) {
  test(`a ${what} that cannot be decrypted decides the outcome, even if the handler catches the error`, async () => {
    const runWith = async (envelope) => {
      const { client, queue, drain } = keyed();
      const added = await add(keyless.queue(queue.name), envelope);
      await drain((job) => read(job).catch(() => "caught"));
      return client.job(added);
    };
    const { attempts, finishedAt, runAt } = await runWith(FOREIGN);
    assert.deepEqual([attempts, finishedAt, runAt instanceof Date], [0, undefined, true]);
    assert.equal((await runWith(TAMPERED)).failure.code, "undecryptable");
  });
}

test("a value that fits only without encryption is refused", async () => {
  const { queue, drain, read } = keyed();
  const large = SECRET.padEnd(800_000);
  await assert.rejects(queue.enqueue(large), { name: "ValidationError", message: /adds a third/ });
  const added = await queue.enqueueMany([{ payload: "step" }, { payload: "output" }]);
  await drain((job) => (job.payload === "step" ? job.step("large", () => large).then(() => 1) : large));
  for (const { failure } of await read(added))
    assert.match(`${failure.code} ${failure.message}`, /^invalid-outcome .*adds a third/);
});

test("a validator's quotes reach neither the ledger nor the log", async () => {
  const { client, queue, worker, read, warnings } = keyed();
  const strict = defineJob({ name: "strict", queue: queue.name, schema: v.number() });
  await assert.rejects(client.enqueue(strict, SECRET), ({ issues }) => issues[0].message.includes(SECRET));
  const added = await queue.enqueueMany([{ name: "strict", payload: SECRET }, { maxAttempts: 1 }]);
  const spawning = worker((job) => job.spawn("child", strict, [{ payload: SECRET }]));
  await spawning.handle(strict, assert.fail).run({ untilIdle: true });
  assert.deepEqual(
    (await read(added)).map(({ failure }) => failure.code),
    ["invalid-payload", "ValidationError"],
  );
  assert.ok(!warnings.join().includes(SECRET));
  assertSecretIsNotStored("invalid-payload");
});

test("isolated processes encrypt, and share one warning of a missing key", async (context) => {
  const { client, queue } = keyed();
  await keyless.queue(queue.name).enqueueMany([{ payload: FOREIGN }, { payload: FOREIGN }]);
  const added = await queue.enqueue(SECRET, { key: "isolated" });
  const running = node(context, ["test/programs/encrypted.mjs", queue.name], { ACTA_URL: server.url, KEYS: KEY });
  assert.deepEqual(await client.result(added), [SECRET]);
  running.child.kill();
  await running.ended;
  assert.equal(running.stderr.match(/is left for another worker/g).length, 1);
  assertSecretIsNotStored("isolated");
});

function setVariables(context, variables) {
  Object.assign(process.env, variables);
  context.after(() => Object.keys(variables).forEach((name) => delete process.env[name]));
}

test("keys in the environment encrypt, unless the client has its own or says otherwise", async (context) => {
  setVariables(context, { ACTA_ENCRYPTION_KEYS: KEY, ACTA_ENCRYPTION_READABLE: "/tenant, /region," });
  const database = new Sqlite(":memory:").exec(await ddl("sqlite"));
  const connection = { dialect: "sqlite", query: (sql, parameters) => database.prepare(sql).run(parameters) };
  const payload = { tenant: "north", region: 1, account: 2 };
  const sealed = (keys, readable) =>
    decode(encryption({ keys, readable }).cipher.encryptPayload("it", JSON.stringify(payload)));
  const byDefault = sealed(KEY, ["/tenant", "/region"]);
  for (const [options, expected] of [
    [{}, byDefault],
    [{ middleware: [] }, byDefault],
    [{ middleware: [{ enqueue: (_, next) => next() }] }, byDefault],
    [withKeys(NEW_KEY), sealed(NEW_KEY)],
    [{ encrypt: false }, payload],
  ]) {
    const { client, queue, warnings } = fixture(server, options);
    const job = await client.job(await queue.enqueue(payload));
    await queue.enqueue(payload, { connection });
    const row = database.prepare("DELETE FROM acta_outbox RETURNING payload").get();
    assert.deepEqual([job.raw.payload, decode(row.payload), job.payload, warnings], [expected, expected, payload, []]);
  }
});

test("the test kit uses the keys in the environment", async (context) => {
  setVariables(context, { ACTA_ENCRYPTION_KEYS: KEY });
  const own = await start();
  context.after(own.stop);
  const { client, queue } = fixture(own);
  await queue.enqueue(SECRET, { connection: drizzle(new Sqlite(":memory:").exec(await ddl("sqlite"))) });
  const [job] = await own.assertEnqueued(queue, { payload: SECRET });
  await own.runDue(own.client.worker(queue).handle(({ payload }) => payload));
  const { output, raw } = await client.job(job);
  assert.deepEqual([output, Object.keys(raw.payload), Object.keys(raw.output)], [SECRET, [MEMBER], [MEMBER]]);
});

test("a client that cannot encrypt as the environment asks is refused", async (context) => {
  for (const [variables, message] of [
    [{ ACTA_ENCRYPTION_KEYS: "" }, /ACTA_ENCRYPTION_KEYS.*openssl rand.*encrypt: false/],
    [{ ACTA_ENCRYPTION_KEYS: KEY.slice(4) }, /ACTA_ENCRYPTION_KEYS.*key 1 is not 32 bytes/],
    [{ ACTA_ENCRYPTION_READABLE: "/tenant" }, /ACTA_ENCRYPTION_KEYS.*one or more keys/],
    [{ ACTA_ENCRYPTION_KEYS: KEY, ACTA_ENCRYPTION_READABLE: "tenant" }, /ACTA_ENCRYPTION_READABLE.*JSON pointer/],
  ]) {
    await context.test(String(message), (inner) => {
      setVariables(inner, variables);
      assert.throws(() => new Client(), { name: "ValidationError", message });
      for (const options of [{ encrypt: false }, withKeys(KEY)]) new Client(options);
    });
  }
  assert.throws(() => new Client({ encrypt: false, ...withKeys(KEY) }), /contradicts/);
  assert.throws(() => new Client({ encrypt: KEY }), /encrypt must be true or false/);
});

test("a client that was created before the keys were set stores nothing", async (context) => {
  const [{ client, queue }, plain] = [fixture(server), fixture(server, { encrypt: false })];
  const job = await queue.enqueue();
  setVariables(context, { ACTA_ENCRYPTION_KEYS: KEY });
  const connection = drizzle(new Sqlite(":memory:").exec(await ddl("sqlite")));
  for (const store of [
    () => queue.enqueue(1),
    () => queue.enqueue(1, { connection }),
    () => queue.schedule(unique(), { schedule: "@yearly", payload: 1 }),
    () => client.signal(job, "paid", 1),
  ])
    await assert.rejects(async () => store(), /ACTA_ENCRYPTION_KEYS was set after this client was created/);
  await plain.queue.enqueue(1);
});
