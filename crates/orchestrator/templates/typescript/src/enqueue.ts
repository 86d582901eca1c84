// Adds two jobs, as your application would.
import { Client } from "acta-client";
import { addTax, url } from "./jobs.ts";

// If the ledger is away, a call fails after 5 seconds, so that a web request does not hang.
// To wait longer for a job, give `client.result` a `timeout` of its own.
const client = new Client({ url, timeout: "5s" });

const invoices = [
  { key: "INV-1", country: "DE" },
  { key: "INV-2", country: "FR" },
];
for (const { key, country } of invoices) {
  // With a unique key, running this again adds nothing.
  const added = await client.enqueue(addTax, { country, cents: 10_000 }, { key, unique: true });
  console.log(key, added.created ? "added" : "already exists");
}
