// What holds for every page: user text stays text, axe finds nothing, and nothing overflows on a phone.

import assert from "node:assert/strict";
import { test } from "node:test";

import { button, csv, PAGES, populate, shopServer } from "./fixtures.js";
import { assertAccessible, assertFitsPhone, useBrowser } from "./harness.js";

const open = await useBrowser();
const MARKUP = `"'></textarea></title><b data-injected>&amp;${"W".repeat(50)}`;

async function assertSound(page) {
  assert.equal(await page.locator("[data-injected]").count(), 0, page.url());
  await assertAccessible(page);
  await assertFitsPhone(page);
}

test("pages and dialogs with markup in every text", async (t) => {
  const { server, page } = await open(t, shopServer(MARKUP));
  const details = await populate(server, MARKUP);
  await server.api("PATCH", "/queues/transactions/invoices", { schema: { title: MARKUP } });
  const search = `/ui/jobs?since=${encodeURIComponent(MARKUP)}`;
  for (const path of [...Object.values(details), ...PAGES.map((path) => `/ui${path}`), search]) {
    assert.equal((await page.goto(path)).status(), 200, path);
    if (!/(queues|schedules|drains)$/.test(path)) await page.locator("#live", { hasText: "<b data-" }).waitFor();
    if (path === details.failed) await page.locator("#log", { hasText: MARKUP }).waitFor();
    await assertSound(page);
  }

  await page.goto(details.queue);
  for (const name of ["Add item", "Start drain", "Add limit", "Edit settings", "Edit schema", "Skip head", "Upload file"]) {
    await button(page, name).first().click();
    if (name === "Upload file") {
      await page.setInputFiles("[type=file]", csv("key,<b data-injected>\n1,<i data-injected>"));
      await page.getByRole("cell", { name: "<i data-injected>" }).waitFor();
    }
    await assertSound(page);
    await page.keyboard.press("Escape");
  }
  await page.goto(details.blocked);
  await button(page, "Edit").click();
  await assertSound(page);
});

test("empty pages say what to do next", async (t) => {
  const { page } = await open(t);
  for (const path of PAGES) {
    await page.goto(`/ui${path}`);
    assert.match(await page.innerText(".empty"), path === "/failures" ? /No failed jobs/ : /orchestrator \w+/);
    await assertFitsPhone(page);
  }
  await assertAccessible(page);
  assert.equal((await page.goto("/ui/jobs/unknown")).status(), 404);
  await assertSound(page);
});

test("the reference lists every operation", async (t) => {
  const { server, page } = await open(t);
  const { paths } = await server.api("GET", "/openapi.json");
  await page.goto("/ui/api");
  assert.equal(await page.locator("summary").count(), Object.values(paths).flatMap(Object.keys).length);
  await page.getByText("{name}/settle").click();
  assert.match(await page.innerText("details[open]"), /settlements\[\]\.outcome\s+required\s+"succeeded" \| "failed"/);
  await assertSound(page);
});
