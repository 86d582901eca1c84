// POST /orders saves an order and its job in one transaction. GET /orders/ID shows the order.

import { randomUUID } from "node:crypto";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { QueueFullError } from "acta-client";
import { z } from "zod";
import { acta, requestId } from "./acta.ts";
import { pool, transaction } from "./database.ts";
import { fulfil } from "./jobs.ts";

const NewOrder = z.object({ customer: z.string().regex(/^\w{1,100}$/), cents: z.int32().positive() });

function placeOrder({ customer, cents }: z.infer<typeof NewOrder>): Promise<number> {
  return transaction(async (connection) => {
    const insert = "INSERT INTO orders (customer, cents) VALUES ($1, $2) RETURNING id";
    const { id } = (await connection.query<{ id: number }>(insert, [customer, cents])).rows[0];
    // The lane makes one customer's orders run one at a time, in order.
    await acta.enqueue(fulfil, { order: id, cents }, { connection, key: String(id), lane: customer });
    return id;
  });
}

async function route(request: IncomingMessage): Promise<[status: number, body: object]> {
  if (request.method === "POST" && request.url === "/orders") {
    const order = NewOrder.safeParse(await json(request).catch(() => undefined));
    return order.success ? [201, { id: await placeOrder(order.data) }] : [400, { error: z.prettifyError(order.error) }];
  }
  const id = request.method === "GET" && /^\/orders\/(\d{1,9})$/.exec(request.url ?? "")?.[1];
  const order = id && (await pool.query("SELECT * FROM orders WHERE id = $1", [id])).rows[0];
  return order ? [200, order] : [404, { error: "not found" }];
}

await pool.query(`CREATE TABLE IF NOT EXISTS orders (
  id integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY, customer text NOT NULL, cents integer NOT NULL, receipt text,
  status text NOT NULL DEFAULT 'placed')`);

const server = createServer(async (request, response) => {
  const id = String(request.headers["x-request-id"] ?? randomUUID()).slice(0, 100);
  const [status, body] = await requestId.run(id, route, request).catch((error): [number, object] => {
    if (error instanceof QueueFullError) return [503, { error: "too many open orders; try again later" }];
    console.error(error);
    return [500, { error: "internal error" }];
  });
  response.writeHead(status, { "content-type": "application/json" }).end(`${JSON.stringify(body)}\n`);
});
server.listen(Number(process.env.PORT ?? 3000), "127.0.0.1", () => {
  console.log(`listening on http://127.0.0.1:${(server.address() as AddressInfo).port}`);
});
