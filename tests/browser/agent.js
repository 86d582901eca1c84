// The example in examples/agent, through a reload, a retried step, a killed worker, a restart of its web server and a fork.
// `./test long frameworks` runs it, because it needs FastAPI.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import { reservePort } from "../support/ports.mjs";
import { BINARY, target, tool } from "../support/tools.mjs";
import { launch } from "./harness.js";

const [folder, port, browser] = [mkdtempSync(join(tmpdir(), "acta-agent-")), await reservePort(), await launch()];
const url = `http://127.0.0.1:${port}`;
const options = {
  cwd: fileURLToPath(new URL("../../examples/agent", import.meta.url)),
  env: { HOME: folder, ACTA_URL: `sqlite:${folder}/chats.db`, ACTA_ORCHESTRATOR: BINARY, PYTHONDONTWRITEBYTECODE: "1" },
};

const start = (name, ...args) => spawn(tool(`${target}/tools/frameworks-python/bin/${name}`), args, { ...options, stdio: "inherit" });
const stop = (child, signal) => child.kill(signal) && once(child, "exit");
const startWorker = () => start("acta-worker", "agent");

async function startWeb() {
  const web = start("uvicorn", "agent:app", `--port=${port}`, "--timeout-graceful-shutdown=2", "--log-level=critical");
  while (!(await fetch(url).catch(() => false))) await setTimeout(100);
  return web;
}

let [worker, web] = [startWorker(), await startWeb()];
after(async () => {
  await Promise.all([browser.close(), stop(worker), stop(web)]);
  rmSync(folder, { recursive: true });
});

async function openChat(customer = "acme") {
  const page = await browser.newPage();
  page.setDefaultTimeout(60_000);
  await page.goto(`${url}/?customer=${customer}`);
  return {
    page,
    shows: (text, part = "#text") => page.locator(part, { hasText: text }).waitFor(),
    say: (text) => page.getByLabel("Message").fill(text).then(() => page.getByRole("button", { name: "Send" }).click()),
  };
}

test("the page's text equals the job's result", async () => {
  const { page, shows, say } = await openChat();
  await say("Is it flaky?");
  await shows("flaky? Here is answer");
  await page.reload();
  await shows(/flaky\? .* time\. $/);

  await say(`Kill the worker${" now".repeat(20)}`);
  await shows("Kill the worker now");
  await stop(worker, "SIGKILL");
  worker = startWorker();
  await shows(/Kill .* time\. $/);

  await say(`Send a mail${" soon".repeat(40)}`);
  await shows("Send a mail soon");
  await stop(web, "SIGTERM");
  web = await startWeb();
  await page.getByRole("button", { name: "Yes" }).click();
  await shows("[sent]");
  await say("bye");
  await shows("succeeded", "output");

  const id = new URL(page.url()).hash.slice(1);
  const { output } = JSON.parse(execFileSync(BINARY, ["jobs", "show", id, "--json"], options));
  assert.equal(output.match(/You asked/g).length, 3);
  assert.equal(await page.textContent("#text"), output);
  await page.reload();
  await shows("succeeded", "output");
  assert.equal(await page.textContent("#text"), output);
});

test("a regenerated chat keeps its earlier answers, and is listed for its customer alone", async () => {
  const { page, shows, say } = await openChat("globex");
  await say("First");
  await shows(/First .* time\. $/);
  const first = await page.textContent("#text");
  await say("Second");
  await shows(/Second .* time\. $/);
  const original = new URL(page.url()).hash;

  await page.getByRole("button", { name: "Regenerate" }).click();
  await shows("(regenerated)", "li");
  await shows(/Second .* time\. $/);
  await say("bye");
  await shows("succeeded", "output");
  const fork = new URL(page.url()).hash;
  const { output, forkOf } = JSON.parse(execFileSync(BINARY, ["jobs", "show", fork.slice(1), "--json"], options));
  assert.deepEqual(forkOf, { id: original.slice(1), step: "model#2" });
  assert.equal(await page.textContent("#text"), output);
  assert.match(output.replace(first, ""), /^You asked: Second Here is answer \d+, one word at a time\. $/);
  assert.deepEqual(await page.locator("li a").evaluateAll((links) => links.map(({ hash }) => hash)), [fork, original]);
});

test("a cancel stops the answer", async () => {
  const { page, shows, say } = await openChat();
  await say(`Talk${" on".repeat(600)}`);
  await shows("Talk on");
  await page.getByRole("button", { name: "Cancel" }).click();
  await shows("cancelled", "output");
  assert.doesNotMatch(await page.textContent("#text"), /Here is answer/);
});
