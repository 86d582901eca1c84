// Each driver that the manual names, as an application uses it.

import { sql } from "drizzle-orm";
import { drizzle as onPg } from "drizzle-orm/node-postgres";
import { drizzle as onPostgresJs } from "drizzle-orm/postgres-js";
import { CompiledQuery, Kysely, PostgresDialect } from "kysely";
import pg from "pg";
import postgres from "postgres";
import postgres3 from "postgres-3";
import { TRANSACTIONS } from "./transactions.mjs";

function poolOf(context, url) {
  const ignore = () => undefined;
  const pool = new pg.Pool({ connectionString: url }).on("error", ignore);
  context.after(() => pool.end());
  return pool.on("connect", (client) => client.on("error", ignore));
}

const withDrizzle = (database) => (work) => database.transaction((tx) => work(tx, (text) => tx.execute(sql.raw(text))));

const withPostgresJs = (connect) => (context, url) => {
  const client = connect(url, { onnotice: () => undefined });
  context.after(() => client.end({ timeout: 0 }));
  return withDrizzle(onPostgresJs({ client }));
};

/** Each returns a function that runs `work(connection, execute)` in a transaction. `execute` uses the outer handle. */
export const DRIVERS = {
  pg(context, url) {
    const pool = poolOf(context, url);
    return async (work) => {
      const client = await pool.connect();
      return TRANSACTIONS.pg(client, () => work(client, (text) => client.query(text))).finally(() => client.release());
    };
  },
  "Drizzle on pg": (context, url) => withDrizzle(onPg(poolOf(context, url))),
  "Drizzle on postgres.js": withPostgresJs(postgres),
  "Drizzle on postgres.js 3": withPostgresJs(postgres3),
  Kysely(context, url) {
    const database = new Kysely({ dialect: new PostgresDialect({ pool: poolOf(context, url) }) });
    return (work) =>
      database.transaction().execute((tx) => {
        const query = (text, values) => tx.executeQuery(CompiledQuery.raw(text, values));
        return work({ dialect: "postgres", query }, query);
      });
  },
};
