// Runs the programs of program_generator.py, as programs.py does.

import { appendFileSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as pause } from "node:timers/promises";

const require = createRequire(new URL("../../clients/typescript/package.json", import.meta.url));
const { BusinessError } = require("acta-client");

/** The system failure of a step. */
class Declined extends Error {}

class Run {
  isDead = false;

  constructor(job) {
    this.job = job;
  }

  record(event) {
    appendFileSync(`${this.job.key}.events`, `${event}\n`);
  }

  count(event) {
    const events = readFileSync(`${this.job.key}.events`, "utf8").split("\n");
    return events.filter((line) => line === event).length;
  }

  /** Stops the job if this is its first time at the point that the payload names. */
  async reach(point) {
    const { stop } = this.job.payload;
    if (!this.isDead) {
      this.record(`at ${point}`);
      if (stop?.at !== point || this.count("stopped")) return;
      this.record("stopped");
      if (stop.how === "fail") throw new Error("interrupted");
      this.isDead = stop.how !== "pause";
      writeFileSync(`${this.job.key} ${this.job.id} ${this.job.fence} stopped`, "");
    }
    while (!existsSync(`${this.job.key}.go`)) await pause(20);
    if (this.isDead) throw new Error("this run has lost its job");
  }

  async block(operations, place, trace) {
    for (const [index, operation] of operations.entries()) {
      const here = `${place}.${index}`;
      await this.reach(`${here}:before`);
      await this[operation.do](operation, here, trace);
      await this.reach(`${here}:after`);
    }
    return trace;
  }

  async work(step, here) {
    await this.reach(`${here}:inside`);
    const trace = await this.block(step.body, here, []);
    await this.reach(`${here}:effect`);
    this.record(`effect ${here}`);
    const nth = this.count(`effect ${here}`);
    const outcome = step.outcomes[nth - 1];
    if (outcome === "system") throw new Declined(`declined ${here}@${nth}`);
    if (outcome === "business") throw new BusinessError(`declined ${here}@${nth}`, { code: "declined" });
    await this.reach(`${here}:unsaved`);
    return [...trace, `${here}@${nth}`];
  }

  async step(step, here, trace) {
    const retries = step.tries && { maxAttempts: step.tries, backoff: { initial: step.backoffMs, max: step.backoffMs } };
    trace.push(...(await this.job.step(step.name, () => this.work(step, here), { errors: [Declined], ...retries })));
  }

  async try({ body, fallback, rethrow }, here, trace) {
    try {
      await this.block(body, here, trace);
    } catch (error) {
      if (!(error instanceof Declined || error instanceof BusinessError)) throw error;
      trace.push(`${error instanceof Declined ? "system" : "business"} ${error.message}`);
      await this.block(fallback, `${here}c`, trace);
      if (rethrow) throw error;
    }
  }

  async loop({ times, body }, here, trace) {
    for (let turn = 0; turn < times; turn++) await this.block(body, `${here}t${turn}`, trace);
  }

  async if(choice, here, trace) {
    const side = trace.at(-1)?.endsWith("@1") ? "then" : "else";
    await this.block(choice[side], here + side, trace);
  }

  async parallel(fork, here, trace) {
    const branches = ["left", "right"].map((side) => this.block(fork[side], here + side, []));
    trace.push(...(await Promise.all(branches)).flat());
  }

  async sleep({ name, ms }) {
    await this.job.sleep(ms, { step: name });
  }

  async signal({ name, signal, ms }, _, trace) {
    trace.push(`${signal}@${(await this.job.waitForSignal(signal, { timeout: ms, step: name })) ?? 0}`);
  }

  async spawn({ name, numbers }) {
    const children = numbers.map((payload) => ({ name: "square", payload }));
    await this.job.spawn(name, children);
  }

  async children({ name, look }, _, trace) {
    const children = await this.job.waitForChildren({ step: name });
    if (look) trace.push(`failed@${children.counts.failed}`);
  }

  async report(_, here) {
    await this.job.progress(here);
    await this.job.log(`report ${here}\n`);
  }
}

export function program(job) {
  const run = new Run(job);
  run.record("run");
  return run.block(job.payload.program, "p", []);
}
