// Escape sequences in a job's log.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { AnsiDecoder } from "../../crates/acta-server/assets/ansi.js";
import { button, Queue, times } from "./fixtures.js";
import { assertAccessible, useBrowser } from "./harness.js";

const open = await useBrowser();

/** Opens a running job's page. `log` appends to its log, and waits until `shown` is there. */
async function openLog(t) {
  const { server, page } = await open(t);
  const queue = new Queue(server, "plain/orders");
  await queue.add({});
  const [job] = await queue.claim({ lease: "5m" });
  await page.goto(`/ui/jobs/${job.id}`);
  const log = async (text, shown) => {
    await queue.report(job, "logs", { text });
    if (shown) await page.locator("#log pre", { hasText: shown }).waitFor();
  };
  return { page, log };
}

test("a sequence means the same wherever it is split", () => {
  for (const [input, text, classes = ""] of [
    ["\x1b[1;31ma", "a", "ansi-bold ansi-fg-red"],
    ["\x1b[1;4;92;44m\x1b[22;4:0;49ma", "a", "ansi-fg-bright-green"],
    ["\x1b[38;5;46;48;2;0;0;180;3ma", "a", "ansi-bg-blue ansi-fg-green ansi-italic"],
    ["\x1b[38:2::250:90:90ma", "a", "ansi-fg-bright-red"],
    ["\x1b[31m\x1b[m\x1b[58;5;1m\x1b[38;5;999m\x1b[38m\x1b[>4;2ma", "a"],
    ["a\x1b[2K\x1b[?25l\x1b(B\x1b7\x07b", "ab"],
    ["\x1b]0;title\x07a\x1b]8;;target\x1b\\b\x1b]8;;\x1b\\", "ab"],
    ["\x1b]0;never ended\na", "\na"],
  ]) {
    for (let cut = 0; cut < input.length; cut++) {
      const decoder = new AnsiDecoder();
      const runs = [input.slice(0, cut), input.slice(cut)].flatMap((chunk) => decoder.decode(chunk));
      const found = [runs.map((run) => run.text).join(""), ...new Set(runs.map((run) => run.classes))];
      assert.deepEqual(found, [text, classes], `${JSON.stringify(input)} cut at ${cut}`);
    }
  }
});

test("colours are shown, text stays text, and the download is raw", async (t) => {
  const { page, log } = await openLog(t);
  const chunks = ["one \x1b[3", "1m<b>two</b>\x1b]0;ti", "tle\x07 three\x1b[0m four"];
  await log(chunks[0], "one");
  await log(chunks[1], "two");
  await log(chunks[2], "four");
  assert.equal(await page.textContent("#log pre"), "one <b>two</b> three four");
  assert.equal((await page.locator("#log .ansi-fg-red").allTextContents()).join(""), "<b>two</b> three");
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Download log").click()]);
  assert.equal(readFileSync(await download.path(), "utf8"), chunks.join(""));
});

test("every colour can be read on every background", async (t) => {
  const { page, log } = await openLog(t);
  await page.setViewportSize({ width: 1280, height: 1400 });
  const inks = [39, 2, ...times(8, (index) => 30 + index), ...times(8, (index) => 90 + index)];
  const papers = [49, 7, ...times(8, (index) => 40 + index)];
  await log(papers.map((paper) => inks.map((ink) => `\x1b[0;${ink};${paper}mab`).join("")).join("\n"), "ab");
  await assertAccessible(page);
});

test("a long log is cut by its visible characters", async (t) => {
  const { page, log } = await openLog(t);
  for (let part = 0; part < 7; part++) await log(`\x1b[32m${"x".repeat(150)}\x1b[0m${"y".repeat(49)}\n`.repeat(150));
  await log("the end", "the end");
  await page.getByText("Only the end is shown").waitFor();
  assert.equal((await page.textContent("#log pre")).length, 200_000);
});
