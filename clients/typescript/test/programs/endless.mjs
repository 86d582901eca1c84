// A development worker whose handler ignores its signal.

import { Client } from "acta-client";

const isolation = process.env.ISOLATED ? { module: import.meta.url } : undefined;
const worker = new Client().worker(process.env.QUEUE, { grace: "none", isolation });
await worker.handle(() => new Promise(() => setInterval(() => console.log("started"), 50))).run();
