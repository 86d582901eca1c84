// An application that keeps its data in the database of a ledger. Each test file that imports this gets its own.

import { connect, migrate, postgresDatabase } from "./databases.mjs";
import { startProxy } from "./proxy.mjs";
import { api, eventually, fixture, sharedServer } from "./support.mjs";

export const url = await postgresDatabase();
export const server = await sharedServer({ args: [...(await migrate(url)), "--no-maintenance"] });
export const RETRIED = { maxAttempts: 2, backoff: "none" };

/** The workers connect through a proxy, so the test kit has no part in their steps. */
export async function openShop(context, { disturb, ...options } = {}) {
  const database = await connect(context, url);
  await database.query("CREATE TABLE IF NOT EXISTS writes (job text, what text)");
  const proxy = await startProxy(context, server, disturb);
  const { client, queue, drain, warnings } = fixture(proxy, options);
  const write = (job, what) => database.query("INSERT INTO writes VALUES ($1, $2)", [job.id, what]).then(() => what);
  const read = async ({ id }) => {
    const { rows } = await database.query("SELECT what FROM writes WHERE job = $1 ORDER BY what", [id]);
    const { items } = await api(server, "GET", `/jobs/${id}/steps`);
    const steps = items.filter(({ name }) => !name.startsWith("acta."));
    return { ...(await client.job(id)), writes: rows.map(({ what }) => what), steps };
  };
  return {
    database,
    proxy,
    client,
    queue,
    drain,
    warnings,
    write,
    read,
    /** A step that writes its name, and returns it. */
    step: (job, name, connection = database) => job.step(name, () => write(job, name), { connection }),
    /** Runs one job as far as it goes, and returns it with its committed writes and steps. */
    async run(handler, settings) {
      const added = await queue.enqueue(null, { maxAttempts: 1, ...settings });
      await drain(handler);
      return read(added);
    },
  };
}

/** Runs one job until it has finished. */
export async function finish({ run, drain, read }, handler) {
  const added = await run(handler, RETRIED);
  await eventually(async () => (await drain(handler), (await read(added)).finishedAt));
  return read(added);
}
