// Screenshots of every page, empty and with sample data: light, dark, and at a phone's width.
// Usage: npm run screenshots [-- PATTERN]. The files go to target/screenshots.

import { join } from "node:path";

import { target } from "../support/tools.mjs";
import { button, csv, list, PAGES, populate, Queue, shopServer, sql, times } from "./fixtures.js";
import { launch, Server } from "./harness.js";

const VARIANTS = [
  ["phone", "light", 375],
  ["dark", "dark", 1360],
  ["light", "light", 1360],
];
const wanted = new RegExp(process.argv[2] ?? "");
const browser = await launch();
const page = await browser.newPage();

async function shoot(name, url, prepare) {
  if (!wanted.test(name)) return;
  await page.goto(url);
  await prepare?.();
  for (const [variant, colorScheme, width] of VARIANTS) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    await page.screenshot({ path: join(target, "screenshots", `${name}-${variant}.png`), fullPage: !prepare });
  }
  console.log(name);
}

async function shootEmpty(server) {
  for (const path of PAGES) await shoot(`empty-${path.slice(1) || "overview"}`, `${server.url}/ui${path}`);
  await server.api("PUT", "/queues/transactions/invoices", {});
  await shoot("empty-queue", `${server.url}/ui/queues/transactions/invoices`);
  await shoot("not-found", `${server.url}/ui/jobs/unknown`);
  await shoot("api", `${server.url}/ui/api`, () => page.locator("summary").nth(2).click());
  await shoot("lab", `${server.url}/ui/lab`);
  for (const step of [4, 6, 9]) await shoot(`lab-workflows-${step}`, `${server.url}/ui/lab/workflows?step=${step}`);
  server.cli("tokens", "create", "ops", "--role", "operator");
  await shoot("sign-in", `${server.url}/ui`, () => page.getByLabel("Token").waitFor());
}

/** Runs jobs, then spreads their counters over the past hour so that the charts have a history. */
async function addHistory(server) {
  const load = (age) => Math.round(26 + 11 * Math.sin(age / 6) + ((age * 7) % 9));
  const backlog = (age) => (age < 60 ? 6 + ((age * 5) % 7) : 0) + Math.max(0, Math.min((33 - age) * 6, (age - 6) * 3));
  const minutes = times(59, (index) => {
    const [age, succeeded] = [index + 1, load(index)];
    const failed = age > 22 && age < 32 ? 2 + (age % 4) : Number(age % 7 === 0);
    return { age, succeeded, failed, added: succeeded + failed + backlog(age) - backlog(age + 1) };
  });
  const queue = new Queue(server, "transactions/invoices");
  const items = (count) => minutes.flatMap((minute) => times(minute[count], (n) => ({ key: `PO-${minute.age}-${n}` })));
  await queue.run(items("failed"), { code: "login", message: "The ERP session has expired" });
  await queue.run(items("succeeded"), { outcome: "succeeded" });
  await server.stop();
  const now = Math.floor(Date.now() / 60_000);
  const inserts = minutes.map(({ age, added, succeeded, failed }) => {
    const [ended, retried] = [succeeded + failed, failed * 2];
    const flow = { minute: now - age, added, claimed: ended + retried, succeeded, failed, cancelled: 0, retried };
    const row = { ...flow, waits: ended, wait_ms: ended * backlog(age) * 900, runs: ended, run_ms: ended * 1400 + failed * 9000 };
    return `INSERT INTO acta_minutes (ns, ${Object.keys(row)}) SELECT ns, ${Object.values(row)} FROM acta_standing LIMIT 1;`;
  });
  sql(server, ".orchestrator/acta.db", `BEGIN; DELETE FROM acta_minutes; ${inserts.join("\n")} COMMIT;`);
  await server.start();
}

async function shootControls(server) {
  const queue = new Queue(server, "transactions/orders");
  await server.api("PUT", queue.path, { timeout: "5m", onLaneFailure: "hold", fairBy: "/tenant", fairWeights: { acme: 3 } });
  const [holder, held] = await queue.add(...times(3, (n) => ({ key: `ORD-${n}`, lane: "north" })));
  const [job] = await queue.claim();
  await queue.report(job, "steps", { name: "charge", value: "ch_1" });
  await queue.settle([job], { kind: "business", message: "The address is unknown" });
  const [timed, , inTurn] = await queue.add(...times(3, () => ({ payload: { tenant: "acme" } })));
  await queue.claim();
  for (const [name, id] of Object.entries({ holder, held, timed, inTurn })) {
    await shoot(`controls-${name}`, `${server.url}/ui/jobs/${id}`);
  }
  const scanned = await new Queue(server, "transactions/scans").failWithFiles("Rechnung März 2026.pdf", "%PDF".repeat(900));
  await shoot("files", `${server.url}/ui/jobs/${scanned}`);
  await server.api("PUT", "/queues/jobs/mail/schedules/digest", { job: "send-digest", schedule: "0 7 * * *" });
  await shoot("stored-schedule", `${server.url}/ui/schedules`);
  await shoot("controls-queue", server.url + queue.page);
  await shoot("controls-settings", server.url + queue.page, () => button(page, "Edit settings").click());
  await shoot("controls-restart", `${server.url}/ui/failures?queue=transactions/orders`, async () => {
    await page.locator("[data-post='/jobs/bulk/restart']").first().click();
    await page.getByLabel("Keep saved steps").uncheck();
    await page.getByText("If the jobs start over").waitFor();
  });
}

async function shootWorkflows(server) {
  const releases = new Queue(server, "jobs/releases");
  const stage = (key, ...after) => ({ key, ref: key, after, maxAttempts: 1 });
  const checks = ["lint", "unit-tests", "browser-tests"];
  const plan = [stage("build"), ...checks.map((key) => stage(key, "build")), stage("publish", ...checks)];
  const ids = await releases.add(...plan, { ...stage("clean-up", "build", "publish"), always: true });
  await releases.settle(await releases.claim(), { outcome: "succeeded" });
  const [lint, tests] = await releases.claim({ count: 3 });
  await releases.settle([lint], { outcome: "succeeded" });
  await shoot("workflow-running", `${server.url}/ui/jobs/${ids[4]}`);
  await releases.settle([tests], { message: "2 of 418 tests failed" });
  await releases.claim();
  await shoot("workflow-failed", `${server.url}/ui/jobs/${ids[4]}`);

  const [sheets, approvals] = [new Queue(server, "jobs/sheets"), new Queue(server, "transactions/approvals")];
  const [parent] = await sheets.fanOut({ key: "October sheet" }, approvals, times(200, (n) => ({ key: `INV-${3001 + n}` })));
  const claimed = await approvals.claim({ count: 130 });
  const refused = claimed.filter((_, index) => index % 45 === 2);
  await approvals.settle(refused, { kind: "business", message: "The order number is missing" });
  await approvals.settle(claimed.filter((job) => !refused.includes(job)), { outcome: "succeeded" });
  await shoot("workflow-children", `${server.url}/ui/jobs/${parent}`);
  await shoot("workflow-child", `${server.url}/ui/jobs/${claimed[0].id}`);
}

async function shootImports(server) {
  const queue = new Queue(server, "transactions/expenses");
  await server.api("PUT", queue.path, { schema: { required: ["amount"], properties: { amount: { type: "number", minimum: 0 } } } });
  const sheet = (...rows) => ["key,account,amount,currency", ...rows].join("\n");
  const march = sheet(...times(40, (n) => `EXP-${n},00${42 + n},${4 + n}.10,${n < 2 ? "XEU" : "EUR"}`));
  const url = server.url + (await queue.upload("Expenses March 2026.csv", march));
  const failed = await queue.claim({ count: 2 });
  await queue.settle(failed, { kind: "business", message: "The ERP does not know the currency XEU" });
  await queue.settle(await queue.claim({ count: 20 }), { outcome: "succeeded" });
  await shoot("import-running", url);
  await shoot("import-cancel", url, () => button(page, "Cancel remaining items").click());
  await shoot("import-items", url, () => Promise.all([page.waitForURL(/import=/), page.getByText("All items").click()]));
  await shoot("import-job", `${server.url}/ui/jobs/${failed[0].id}`);
  await shoot("import-correct", `${server.url}/ui/jobs/${failed[0].id}`, () => button(page, "Correct").click());
  const again = await queue.upload("Expenses, again.csv", sheet("EXP-2,0044,61.00,USD", "EXP-40,0082,44.10,EUR"), { unique: true });
  await shoot("import-conflicts", server.url + again);
  await shoot("import-list", `${server.url}/ui/imports`);
  await shoot("import-schema", server.url + queue.page, () => button(page, "Edit schema").click());
  const files = { repeated: march, refused: sheet("A,1,-5,EUR", "B,2,ten,EUR", "C,3,,EUR"), changes: sheet("EXP-0,42,4.1,EUR", "EXP-1,43,5.1,EUR") };
  for (const [name, text] of Object.entries(files)) {
    await shoot(`import-${name}`, server.url + queue.page, async () => {
      await button(page, "Upload file").click();
      await page.getByLabel("Replace failed items").setChecked(name === "changes");
      await page.setInputFiles("[type=file]", csv(text));
      await page.locator("#preview p").first().waitFor();
    });
  }
}

async function shootFull(server) {
  await addHistory(server);
  const details = await populate(server);
  for (const [name, path] of Object.entries(details)) await shoot(`full-${name}`, server.url + path);
  if (wanted.test("readme")) {
    await page.setViewportSize({ width: 1360, height: 1185 });
    await page.goto(server.url + details.queue);
    await page.screenshot({ path: join(target, "screenshots", "readme.png") });
  }
  for (const path of PAGES) await shoot(`full-${path.slice(1) || "overview"}`, `${server.url}/ui${path}`);
  for (const name of ["Add item", "Start drain", "Add limit", "Edit settings", "Edit schema", "Export", "Skip head"]) {
    const file = `dialog-${name.toLowerCase().replace(" ", "-")}`;
    await shoot(file, server.url + details.queue, () => button(page, name).first().click());
  }
  await shoot("full-search", `${server.url}/ui/jobs?q=po-7&status=failed`);
  await shoot("dialog-correct", server.url + details.failed, () => button(page, "Correct").first().click());
  await shoot("dialog-edit", server.url + details.blocked, () => button(page, "Edit").click());
  await shoot("dialog-upload-questions", server.url + details.queue, async () => {
    await button(page, "Upload file").click();
    await page.setInputFiles("[type=file]", csv("Reference;name;Amount\n0071;Alder;12,50\n0072;Birch;9,90\nTotal;;30,00"));
    await page.locator(".question").last().scrollIntoViewIfNeeded();
  });
  await shoot("dialog-upload", server.url + details.queue, async () => {
    await button(page, "Upload file").click();
    await page.setInputFiles("[type=file]", csv("Reference;lane;Amount\n0071;north;12,50\n0072;east;9,90\nTotal;;22,40"));
    await list(page, "Key column").selectOption("Reference");
    await button(page, "It sets the lane").click();
    await page.locator("#preview th.field", { hasText: "dedupKey" }).waitFor();
  });
}

const [empty, full] = [new Server(), shopServer()];
try {
  await shootEmpty(await empty.start());
  await shootFull(await full.start());
  await shootControls(full);
  await shootWorkflows(full);
  await shootImports(full);
} finally {
  await browser.close();
  await Promise.all([empty.dispose(), full.dispose()]);
}
