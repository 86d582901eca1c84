// Sessions, roles, and the dashboard inside another application.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";

import { target } from "../support/tools.mjs";
import { button, PAGES, populate, shopServer, signIn } from "./fixtures.js";
import { assertAccessible, assertFitsPhone, Server, useBrowser } from "./harness.js";

const open = await useBrowser();

test("readers see no actions, and bound tokens only their queues", async (t) => {
  const { server, page } = await open(t, shopServer());
  const details = Object.values(await populate(server));
  const reader = server.cli("tokens", "create", "viewer", "--role", "reader");
  const bound = server.cli("tokens", "create", "images", "--role", "operator", "--queue", "plain/thumbnails");
  const lists = [...PAGES, "/jobs?status=failed", "/search?q=INV-1001"].map((path) => `/ui${path}`);

  await page.goto("/ui/failures");
  await signIn(page, "wrong");
  await page.getByText("unknown or revoked").waitFor();
  await assertAccessible(page);
  await assertFitsPhone(page);
  await signIn(page, reader);
  await page.getByRole("heading", { name: "Failures" }).waitFor();
  for (const path of [...lists, ...details]) {
    const response = await page.request.get(path, { failOnStatusCode: true });
    assert.doesNotMatch(await response.text(), /data-(post|delete|open)="(?!export)/, path);
  }

  server.cli("tokens", "revoke", "viewer");
  await signIn(page, bound);
  await page.getByText("No failed jobs").waitFor();
  for (const path of [...lists, ...details]) {
    const response = await page.request.get(path);
    assert.equal(response.status(), [...details, "/ui/outbox", "/ui/audit"].includes(path) ? 403 : 200, path);
    assert.doesNotMatch(await response.text(), /\/invoices|\/receipts|\/mail|outbox-1/, path);
  }
});

test("the axum example serves the dashboard and its session under a prefix", async (t) => {
  const command = join(target, "debug", "examples", "axum_sqlx");
  const example = new Server({ command, args: ["--database", "sqlite:.orchestrator/acta.db"] });
  const token = example.cli("tokens", "create", "ops", "--role", "operator");
  const { server, page } = await open(t, example);
  const missing = [];
  page.on("response", (response) => response.status() === 404 && missing.push(response.url()));

  await page.goto("/admin/acta");
  await signIn(page, token);
  await page.getByRole("link", { name: "Jobs", exact: true }).click();
  await page.getByText("No jobs yet").waitFor();
  await assert.rejects(server.api("POST", "/orders", { customer: "", cents: 1 }), /lane/);
  const { order, job } = await server.api("POST", "/orders", { customer: "c-17", cents: 4200 });
  assert.equal(order, 1, "the order whose job was refused is rolled back");
  await page.getByRole("link", { name: job.slice(-7) }).click();
  assert.equal(await page.textContent("#output pre"), '"INV-00001"');
  await page.getByRole("link", { name: "invoices" }).click();
  await page.waitForURL("/admin/acta/ui/queues/plain/invoices");
  await button(page, "Pause queue").click();
  await page.keyboard.press("Enter");
  assert.match(await page.innerText("#paused"), /by ops/);

  const [{ path, httpOnly, sameSite }] = await page.context().cookies();
  assert.deepEqual({ path, httpOnly, sameSite }, { path: "/admin/acta", httpOnly: true, sameSite: "Strict" });
  const withoutHeader = await page.request.post("/admin/acta/queues/plain/invoices/resume");
  assert.equal(withoutHeader.status(), 403);
  await button(page, "Sign out ops").click();
  await page.getByLabel("Token").waitFor();
  assert.deepEqual(await page.context().cookies(), []);
  assert.deepEqual(missing, []);

  const headers = { Authorization: `Bearer ${token}`, Origin: server.url.replace("http", "https") };
  assert.match((await page.request.post("/admin/acta/session", { headers })).headers()["set-cookie"], /; Secure/);
});

test("a server without tokens signs its owner in by the link that it prints", async (t) => {
  const { server, page } = await open(t, new Server({ isOpen: false }));
  await page.goto("/ui");
  await page.getByText("Open the link").waitFor();
  await assertAccessible(page);
  await assertFitsPhone(page);
  await page.goto(server.link);
  await page.getByRole("heading", { name: "Overview" }).waitFor();
  assert.equal(page.url(), `${server.url}/ui`);

  await page.context().clearCookies();
  await page.goto("about:blank");
  await page.goto(server.link);
  await page.getByRole("heading", { name: "Overview" }).waitFor();
});

test("sign-in explains that a token lacks the read grant", async (t) => {
  const { server, page } = await open(t);
  const token = server.cli("tokens", "create", "prometheus", "--grant", "metrics");
  await page.goto("/ui");
  await signIn(page, token);
  await page.getByText("lacks the read right").waitFor();
});
