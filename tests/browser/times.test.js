// Times in the browser's time zone.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Queue } from "./fixtures.js";
import { useBrowser } from "./harness.js";

const open = await useBrowser();
const clock = (iso, hours = 0) => new Date(Date.parse(iso) + hours * 3600e3).toISOString().slice(0, 19).replace("T", " ");

/** Opens a job's page in a zone without summer time, and returns the first time that matches. */
async function openTime(t, selector) {
  const { server, page: other } = await open(t);
  const [id] = await new Queue(server, "plain/orders").add({});
  const page = await other.context().browser().newPage({ baseURL: server.url, timezoneId: "Asia/Kolkata" });
  t.after(() => page.close());
  await page.goto(`/ui/jobs/${id}`);
  const time = page.locator(selector).first();
  const iso = await time.getAttribute("datetime");
  return { time, local: `${clock(iso, 5.5)} GMT+5:30`, utc: `${clock(iso)} UTC` };
}

/** The changes that two live updates make to an element. */
function mutations(time, options) {
  return time.evaluate(async (time, options) => {
    const seen = [];
    new MutationObserver((records) => seen.push(...records.map(({ type }) => type))).observe(time, options);
    const refreshed = () => new Promise((done) => document.addEventListener("refreshed", done, { once: true }));
    await refreshed().then(refreshed);
    return time.isConnected ? seen : ["removed"];
  }, options);
}

test("a relative time has local time and UTC as its title", async (t) => {
  const { time, local, utc } = await openTime(t, "#details time");
  assert.equal(await time.getAttribute("title"), `${local}\n${utc}`);
  assert.deepEqual(await mutations(time, { attributes: true }), []);
  assert.match(await time.textContent(), /ago/);
});

test("an absolute time is local, with UTC as its title", async (t) => {
  const { time, local, utc } = await openTime(t, "#timeline time[data-absolute]");
  assert.equal(await time.textContent(), local);
  assert.equal(await time.getAttribute("title"), utc);
  assert.deepEqual(await mutations(time, { attributes: true, characterData: true, childList: true, subtree: true }), []);
});
