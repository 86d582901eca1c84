// The search of the site that `site/build` has built, opened from its files without a server.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";

import { launch } from "../browser/harness.js";
import { target } from "../support/tools.mjs";

const browser = await launch();
after(() => browser.close());

for (const [query, expected] of [
  ["debounce", "guides/jobs.html"],
  ["jobs restart", "reference/commands/jobs.html"],
  ["POST heartbeat", "reference/http/robots.html"],
  ["/jobs/export", "reference/http/jobs.html"],
  ["enqueue_many", "reference/python/Queue.html"],
  ["defineJob", "Function.defineJob.html"],
]) {
  test(`a search for ${query} finds ${expected}`, async (t) => {
    const page = await browser.newPage();
    t.after(() => page.close());
    await page.goto(`${pathToFileURL(`${target}/site/index.html`)}?search=${encodeURIComponent(query)}`);
    await page.locator("#mdbook-searchresults-header", { hasText: query }).waitFor();
    const links = await page.locator("#mdbook-searchresults a").evaluateAll((all) => all.map((link) => link.pathname));
    assert.ok(
      links.slice(0, 10).some((link) => link.endsWith(expected)),
      links.join("\n"),
    );
  });
}
