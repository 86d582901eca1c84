// Erasing a job, and jobs whose values are encrypted.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";

import { button, Queue } from "./fixtures.js";
import { assertAccessible, assertFitsPhone, Server, useBrowser } from "./harness.js";

const open = await useBrowser();

test("Erase deletes a finished job after a confirmation, and leads to its queue", async (t) => {
  const { server, page } = await open(t);
  const queue = new Queue(server, "transactions/invoices");
  const [finished] = await queue.run([{ key: "INV-1" }], { outcome: "succeeded" });
  const [pending] = await queue.add({ key: "INV-2" });

  await page.goto(`/ui/jobs/${pending}`);
  assert.equal(await button(page, "Erase").count(), 0);
  await page.goto(`/ui/jobs/${finished}`);
  await button(page, "Erase").click();
  assert.match(await page.innerText("dialog[open]"), /INV-1 is deleted.*cannot be undone/);
  await button(page, "Go back").click();
  assert.equal((await queue.list()).length, 2);
  await button(page, "Erase").click();
  await page.getByRole("textbox", { name: "Reason" }).fill("retention request");
  await page.keyboard.press("Enter");
  await page.waitForURL(queue.page);
  assert.deepEqual((await queue.list()).map(({ id }) => id), [pending]);
  assert.match(server.cli("audit"), /erase.*retention request/);
});

test("encrypted values are marked, show only their readable fields, and cannot be edited", async (t) => {
  const env = { ACTA_ENCRYPTION_KEYS: randomBytes(32).toString("base64"), ACTA_ENCRYPTION_READABLE: "/tenant" };
  const { server, page } = await open(t, new Server({ env }));
  const queue = new Queue(server, "transactions/invoices");
  const add = () => server.cli("buildout", "add", "--queue", "transactions/invoices", "--payload", '{"tenant":"north","account":"marker-4711"}');
  const [succeeded, failed, pending] = [add(), add(), add()];
  await queue.claim();
  server.cli("buildout", "complete", succeeded, "--fence", "1", "--output", '"marker-4711"');
  await queue.settle(await queue.claim(), { kind: "business", message: "The account is closed" });
  const [plain] = await new Queue(server, "plain/mail").add({});
  const badges = (scope) => page.locator(scope).locator(".badge", { hasText: "Encrypted" }).count();
  const editButtons = page.getByRole("button", { name: /^(Edit|Correct|Edit a copy)$/ });
  const visit = async (path) => {
    assert.doesNotMatch(await (await page.goto(path)).text(), /marker-4711/);
    assert.doesNotMatch(await page.innerText("main"), /acta\.encrypted/);
  };

  await visit("/ui/jobs");
  assert.deepEqual(await Promise.all([succeeded, pending, plain].map((id) => badges(`tr:has([href$="${id}"])`))), [1, 1, 0]);
  await assertFitsPhone(page);
  await visit(`/ui/jobs/${plain}`);
  assert.deepEqual([await badges("#payload"), await editButtons.count()], [0, 1]);
  for (const id of [pending, failed, succeeded]) {
    await visit(`/ui/jobs/${id}`);
    assert.deepEqual([await badges("#payload"), await editButtons.count()], [1, 0]);
    assert.deepEqual(JSON.parse(await page.textContent("#payload pre")), { tenant: "north" });
  }
  assert.deepEqual([await badges("#output"), await page.locator("#output").getByRole("button").count()], [1, 0]);
  await assertAccessible(page);
  await assertFitsPhone(page);
  const source = await (await page.request.get(`/ui/jobs/${failed}`)).text();
  assert.ok(!source.includes("acta.encrypted"), "a failed job's page has an editor for the envelope");
});
