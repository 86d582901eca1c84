// Live updates.

import assert from "node:assert/strict";
import { test } from "node:test";

import { button, Queue, times } from "./fixtures.js";
import { useBrowser } from "./harness.js";

const open = await useBrowser();

test("updates keep focus, typed text, selection and scroll position", async (t) => {
  const { server, page } = await open(t);
  const queue = new Queue(server, "plain/orders");
  await queue.add(...times(45, (index) => ({ key: `order-${index}` })));
  await page.goto("/ui/jobs");
  await page.getByLabel("Lane").fill("half typed");
  await page.getByText("order-20").evaluate((link) => {
    link.focus();
    link.scrollIntoView({ block: "center" });
    getSelection().selectAllChildren(link);
  });
  const top = async () => (await page.getByText("order-20").boundingBox()).y;
  const before = await top();

  await queue.add({ key: "newcomer" });
  await page.getByText("newcomer").waitFor();
  // These would push the selected row off the page.
  await queue.add(...times(50, (index) => ({ key: `flood-${index}` })));
  await button(page, "Held for selection").waitFor();
  assert.ok(Math.abs((await top()) - before) <= 1, "the row moved on screen");
  assert.equal(await page.textContent(":focus"), "order-20");
  assert.equal(await page.evaluate(() => String(getSelection())), "order-20");

  await page.getByLabel("Key", { exact: true }).click();
  await page.getByText("flood-49").waitFor();
  assert.equal(await page.getByLabel("Lane").inputValue(), "half typed");
});

test("updates can be paused, and recover from a server restart", async (t) => {
  const { server, page } = await open(t);
  const queue = new Queue(server, "plain/orders");
  await page.goto("/ui/jobs");
  await button(page, "Live").click();
  await queue.add({ key: "while-paused" });
  await page.waitForTimeout(1500);
  assert.equal(await page.getByText("while-paused").count(), 0);
  await button(page, "Paused").click();
  await page.getByText("while-paused").waitFor();

  await server.stop("SIGKILL");
  await page.getByRole("alert").getByText("Disconnected").waitFor();
  await server.start();
  await queue.add({ key: "after-restart" });
  await page.getByText("after-restart").waitFor();
  assert.equal(await page.textContent("#connection"), "");
});
