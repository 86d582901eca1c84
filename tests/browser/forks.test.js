// Running a job again from a step, and finding jobs by their metadata.

import assert from "node:assert/strict";
import { test } from "node:test";

import { button, Queue } from "./fixtures.js";
import { assertAccessible, assertFitsPhone, useBrowser } from "./harness.js";

const open = await useBrowser();

test("a fork names what runs again, links to its original, and is found by its metadata", async (t) => {
  const { server, page } = await open(t);
  const queue = new Queue(server, "plain/chats");
  await queue.add({ metadata: { customer: "a=b <c>" } }, { metadata: { customer: "other" } });
  const [job] = await queue.claim({ count: 1 });
  for (const name of ["plan", "<b>ask</b>", "send"]) await queue.report(job, "steps", { name, value: 1 });
  await page.goto(`/ui/jobs/${job.id}`);
  await assertAccessible(page);
  await assertFitsPhone(page);
  await button(page, "Fork from here: <b>ask</b>").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByText("runs these again: “<b>ask</b>”, “send”.").waitFor();
  await dialog.getByRole("button", { name: /^Fork from/ }).click();
  await page.getByText("Fork of").waitFor();
  assert.deepEqual(await page.locator("#steps dt strong").allTextContents(), ["plan"]);
  const fork = page.url().split("/").at(-1);
  await page.getByRole("link", { name: "a=b <c>" }).click();
  await page.locator(`a[href$='/ui/jobs/${job.id}']`).click();
  await page.locator(`dd a[href$='/ui/jobs/${fork}']`).waitFor();
  await page.goBack();
  assert.equal(await page.locator("main tbody tr").count(), 2);
});
