// A client with a database URL.

import assert from "node:assert/strict";
import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect, postgresDatabase } from "./databases.mjs";
import { application } from "./private.mjs";
import { eventually, test } from "./support.mjs";

const full = true;

test("a script with only a URL runs a job, and leaves no process", async (context) => {
  const { run, isOver } = application(context);
  const script = run(`
    const job = await queue.enqueue(20);
    await client.worker(queue).handle(({ payload }) => payload + 1).run({ untilIdle: true });
    console.log(await client.result(job));`);
  assert.deepEqual([await script.ended, script.stdout, script.stderr], [[0, null], "21\n", ""]);
  await isOver();
});

test("the first request starts one child for all clients, which only they can use", async (context) => {
  const { run, servers } = application(context);
  const script = run(`
    import { subscribe } from "node:diagnostics_channel";
    const show = (socket) => socket.on("connect", () => console.log("host", "127.0.0.1:" + socket.remotePort));
    subscribe("net.client.socket", ({ socket }) => show(socket));
    const other = new Client({ token: "is ignored" });
    console.log("made");
    await told();
    await Promise.all([queue.enqueue(), other.queue("plain/work").enqueue()]);
    client.close();
    await queue.enqueue();
    console.log("added");
    setInterval(() => {}, 1000);`);
  await script.prints("made");
  assert.deepEqual(servers(), []);
  script.tell();
  await script.prints("added");
  const hosts = new Set(script.stdout.match(/(?<=host ).*/g));
  assert.deepEqual([servers().length, hosts.size], [1, 1]);
  assert.equal((await fetch(`http://${[...hosts][0]}/jobs`)).status, 401);
});

test("a relative path starts in the folder where the client was made", { full }, async (context) => {
  const { run, folder } = application(context);
  const script = run(`
    process.chdir(${JSON.stringify(folder)});
    const relative = new Client({ url: "sqlite:here.db" });
    process.chdir("..");
    await relative.queue("plain/work").enqueue();`);
  assert.deepEqual([await script.ended, script.stderr], [[0, null], ""]);
  assert.ok(existsSync(join(folder, "here.db")));
});

test("a child is let go with its last client, unless it was used last", { full }, async (context) => {
  const { run, folder, servers } = application(context);
  const script = run(`
    async function use(name) {
      const own = new Client({ url: "sqlite:${folder}/" + name, logger: { warn: () => console.error(own) } });
      await own.queue("plain/work").enqueue();
    }
    await queue.enqueue();
    for (const name of ["one.db", "two.db", "two.db"]) await use(name);
    console.log("used");
    await told();
    setInterval(() => (gc(), client), 20);`);
  await script.prints("used");
  script.tell();
  await eventually(() => servers().length === 2);
  assert.equal(script.stderr, "");
});

test("the first enqueue in a transaction creates the ledger, and later ones start no child", async (context) => {
  const url = new URL(await postgresDatabase(context));
  url.password ||= "s3cret";
  const { run, servers, processes, jobs } = application(context, url.href);
  const source = `
    import { inspect } from "node:util";
    import pg from "pg";
    const connection = new pg.Client(process.env.ACTA_URL);
    await connection.connect();
    await connection.query("BEGIN");
    await connection.query("CREATE TABLE IF NOT EXISTS orders (id serial); INSERT INTO orders DEFAULT VALUES");
    await queue.enqueue(null, { connection });
    await connection.query("COMMIT");
    console.log(inspect([client, client.http, queue], { depth: Infinity, showHidden: true }), "added");
    await told();
    await connection.end();`;
  for (const children of [1, 0]) {
    const script = run(source);
    await script.prints("added");
    assert.equal(servers().length, children);
    assert.ok(!(script.stdout + JSON.stringify(processes())).includes(url.password));
    script.tell();
    assert.deepEqual([await script.ended, script.stderr], [[0, null], ""]);
    await eventually(() => servers().length === 0);
  }
  const { rowCount } = await (await connect(context, url.href)).query("SELECT FROM orders");
  assert.deepEqual([(await jobs()).length, rowCount], [2, 2]);
});

test("a URL that the binary refuses is a lasting error without its password", { full }, async (context) => {
  const script = application(context, "postgres://app:s3cret@127.0.0.1:no-port/shop").run(`
    await queue.enqueue().catch((error) => console.log(error.name, error.code, error));`);
  assert.deepEqual(await script.ended, [0, null]);
  assert.match(script.stdout, /^ApiError misconfigured/);
  assert.doesNotMatch(script.stdout + script.stderr, /s3cret/);
});

test("a missing or older binary is a lasting error that says what to install", async (context) => {
  const { run, folder } = application(context);
  // An older binary does not know the command.
  const older = join(folder, "older");
  writeFileSync(older, `#!/bin/sh\nexec "$BINARY" no-such-command\n`, { mode: 0o755 });
  const script = run(`
    process.env.BINARY = process.env.ACTA_ORCHESTRATOR;
    process.env.PATH = "${folder}";
    for (const binary of ["", "${folder}/absent", "${older}"]) {
      process.env.ACTA_ORCHESTRATOR = binary;
      await queue.enqueue().catch((error) => console.log(String(error)));
    }`);
  assert.deepEqual([await script.ended, script.stderr], [[0, null], ""]);
  const [unpackaged, absent, earlier] = script.stdout.split("\n");
  assert.match(unpackaged, /^ActaError: .*ENOENT; install acta-orchestrator .*on the PATH/);
  assert.match(absent, /^ActaError: .*absent ENOENT; set ACTA_ORCHESTRATOR/);
  assert.match(earlier, /^ActaError: .*older is of an earlier release than this client; .*install acta-orchestrator/);
});

test("a child that ends early is started again, and its other output is logged", { full }, async (context) => {
  const { run, folder, jobs } = application(context);
  const flaky = join(folder, "flaky");
  const lines = ['[ -e "$0.ran" ] || { : > "$0.ran"; kill -9 $$; }', "echo a remark", 'exec "$BINARY" "$@"'];
  writeFileSync(flaky, ["#!/bin/sh", ...lines].join("\n"), { mode: 0o755 });
  const script = run(`
    Object.assign(process.env, { BINARY: process.env.ACTA_ORCHESTRATOR, ACTA_ORCHESTRATOR: "${flaky}" });
    await queue.enqueue();`);
  assert.deepEqual(await script.ended, [0, null]);
  const expected = "logged: the private server did not start: killed by SIGKILL; retrying\nlogged: a remark\n";
  assert.deepEqual([script.stderr, (await jobs()).length], [expected, 1]);
});

test("the child's warnings reach the logger", { full }, async (context) => {
  const script = application(context).run(`
    import { createRequire } from "node:module";
    createRequire(process.cwd() + "/")("./dist/version.js").VERSION = "0.0.1";
    await queue.enqueue();`);
  assert.deepEqual(await script.ended, [0, null]);
  assert.match(script.stderr, /^logged: .*0\.0\.1/);
});

test("an isolated handler uses its worker's server, and that server's replacement", { full }, async (context) => {
  const { run, start, jobs, isOver } = application(context);
  await run("await queue.enqueueMany([{}, {}]);").ended;
  const worker = start(["test/programs/private-steps.mjs"]);
  assert.deepEqual(await worker.ended, [0, null]);
  assert.equal(worker.stderr.match(/the private server has died/g).length, 2);
  const [one, other] = (await jobs()).map(({ output }) => output);
  assert.deepEqual([one, other], Array(2).fill({ pid: one.pid, children: [] }));
  assert.notEqual(one.pid, worker.child.pid);
  await isOver();
});

test("the test kit guards databases as it does servers, without starting a child", async (context) => {
  const { run, folder, servers } = application(context);
  const script = run(`
    import { startServer } from "acta-client/testing";
    const add = (url) => new Client({ url }).queue("plain/work").enqueue().catch((error) => console.log(error.message));
    const server = await startServer({ otherServers: "allow" });
    await add(process.env.ACTA_URL);
    await add("sqlite:${folder}/allowed.db");
    const strict = await startServer();
    await add("sqlite:${folder}/refused.db");
    await Promise.all([server.stop(), strict.stop()]);
    console.log("stopped");
    await told();`);
  await script.prints("stopped");
  assert.equal(script.stdout.match(/would write to the real ledger at a sqlite: URL/g).length, 2);
  assert.equal(script.stderr, "");
  assert.deepEqual([servers().length, readdirSync(folder).filter((name) => name.endsWith(".db"))], [1, ["allowed.db"]]);
});
