import createClient from "openapi-fetch";
import type { components, paths } from "./api.js";

type Schemas = components["schemas"];

const { ACTA_URL = "http://127.0.0.1:7878", ACTA_TOKEN } = process.env;
const api = createClient<paths>({
  baseUrl: ACTA_URL,
  headers: ACTA_TOKEN ? { Authorization: `Bearer ${ACTA_TOKEN}` } : {},
});
const params = { path: { family: "transactions", name: "orders" } } as const;
const robot = `node-${process.pid}`;

function book({ id, fence, payload }: Schemas["Item"]): Schemas["SettlementInput"] {
  const { amount } = payload as { amount: number };
  const claim = { id, fence: fence! }; // A claimed item always has a fence.
  return amount < 0
    ? { ...claim, outcome: "failed", kind: "business", message: "negative amount" }
    : { ...claim, outcome: "succeeded", output: { booked: amount } };
}

const added = await api.POST("/queues/{family}/{name}/items", {
  params,
  body: { items: [{ payload: { amount: 120 } }, { payload: { amount: -5 } }] },
});
if (added.error) throw new Error(added.error.detail);

const claimed = await api.POST("/queues/{family}/{name}/claim", { params, body: { robot, wait: "5s" } });
if (claimed.error) throw new Error(claimed.error.detail);

let items = claimed.data?.items ?? [];
while (items.length > 0) {
  // One request settles these items and claims the next.
  const { data, error } = await api.POST("/queues/{family}/{name}/settle", {
    params,
    body: { robot, settlements: items.map(book), claim: { count: 10 } },
  });
  if (error) throw new Error(error.detail);
  for (const result of data.results) console.log(result.id, result.fault ?? result.state);
  items = data.items ?? [];
}
