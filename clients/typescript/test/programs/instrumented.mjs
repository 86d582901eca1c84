// Uses HTTP, files, pg and mysql2 through the client. Import it once the instrumentation is set up.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { Client } from "acta-client";

// OpenTelemetry hooks into `require`.
const require = createRequire(import.meta.url);
const [pg, mysql] = [require("pg"), require("mysql2/promise")];
const { QUEUE, POSTGRES, MYSQL } = process.env;
const data = Buffer.alloc(300_000, "file");

export async function produce() {
  const queue = new Client().queue(QUEUE);
  const pool = new pg.Pool({ connectionString: POSTGRES });
  const connection = await pool.connect();
  await assert.rejects(queue.enqueue(0, { connection: pool }), /has no transaction/);
  for (const end of ["ROLLBACK", "COMMIT"]) {
    await connection.query("BEGIN");
    await queue.enqueue(0, { connection, name: "fail", maxAttempts: 1, metadata: { tenant: "north" } });
    await connection.query(end);
  }
  connection.release();
  await pool.end();

  const other = await mysql.createConnection(MYSQL);
  await queue.enqueue(0, { connection: { dialect: "mysql", query: (sql, values) => other.execute(sql, values) } });
  await other.end();

  await queue.enqueue(0, { name: "copy", attachments: [{ name: "in", data }] });
  await queue.enqueueMany(["sleep", "hold", "row", "row"].map((name) => ({ name, maxAttempts: 1 })));
}

export async function consume(middleware) {
  const worker = new Client({ middleware, logger: { warn() {} } }).worker(QUEUE, { concurrency: 2 });
  worker.handle("fail", () => Promise.reject(new Error("single")));
  worker.handle("copy", async (job) => assert.ok(data.equals(await job.attachments.bytes("in"))));
  worker.handle("sleep", (job) => job.sleep("1h", { step: "rest" }));
  worker.handle("hold", (job) => job.holdLimit("1h"));
  worker.handleBatch("row", { size: 2, wait: "1m" }, () => [1, new Error("in a batch")]);
  const { states } = await worker.run({ untilIdle: true });
  assert.deepEqual([states.succeeded, states.failed, states.scheduled], [2, 2, 2]);
}
