// A job's stream on its page.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Queue } from "./fixtures.js";
import { assertAccessible, assertFitsPhone, useBrowser } from "./harness.js";

const open = await useBrowser();

test("events appear live and as text, and a step that runs again replaces its own", async (t) => {
  const { server, page } = await open(t);
  const queue = new Queue(server, "plain/chats");
  await queue.add({});
  const [job] = await queue.claim({ lease: "5m" });
  await page.goto(`/ui/jobs/${job.id}`);
  let batch = 0;
  const emit = async (fields, shown) => {
    await queue.report(job, "stream", { batch: ++batch, ...fields });
    await page.locator("#stream pre", { hasText: shown }).waitFor();
    return page.locator("#stream pre").allTextContents();
  };
  const plan = { step: "", values: [{ tool: "search" }] };
  const tokens = (...values) => ({ step: "llm", stream: "tokens", values });
  const json = '{"tool":"search"}\n';
  assert.deepEqual(await emit({ items: [plan, tokens("<b>one", "</b> ")] }, "one"), [json, "<b>one</b> "]);
  assert.deepEqual(await emit({ items: [tokens("two")] }, "two"), [json, "<b>one</b> two"]);
  const long = "three".repeat(100);
  assert.deepEqual(await emit({ rewind: { step: "llm" }, items: [tokens(long)] }, "three"), [json, long]);
  await assertAccessible(page);
  await assertFitsPhone(page);
});
