// Runs each handler in a child process, which can be killed and replaced.

import { setTimeout as delay } from "node:timers/promises";
import { messageOf } from "../../model/thrown.js";
import { PrivateTransport } from "../../private-server/transport.js";
import type { Http } from "../../transport/http.js";
import type { Call } from "../call.js";
import { RELEASE } from "../outcome.js";
import type { Pool, Runner } from "../pool.js";
import { Child } from "./child.js";
import type { Load } from "./messages.js";
import type { CheckedIsolation } from "./options.js";

const RELOAD_PAUSES_S = [1, 2, 4, 8, 15, 30];

// It must not keep the process alive once the worker has stopped.
const pause = (seconds: number) => delay(seconds * 1000, undefined, { ref: false });

export class Isolated implements Runner {
  readonly #children = new Set<Child>();
  readonly #idle: Child[] = [];
  #hasLoaded = false;

  constructor(
    private readonly pool: Pool,
    private readonly isolation: CheckedIsolation,
    private readonly load: Load,
    private readonly concurrency: number,
    private readonly http: Http,
  ) {}

  open(): void {
    for (let slot = 0; slot < this.concurrency; slot++) void this.#addChild();
  }

  execute(call: Call): void {
    const child = this.#idle.pop();
    void this.#run(call, child).then(() => {
      if (child?.isSpent) void this.#addChild(child.dismiss());
      else if (child) this.#idle.push(child);
      this.pool.finish(call);
    });
  }

  async close(): Promise<void> {
    for (const child of this.#idle.splice(0)) void child.dismiss();
    for (const child of this.#children) if (!child.isSpent) child.kill();
    await Promise.all(Array.from(this.#children, (child) => child.waitOrDisown()));
  }

  async #run(call: Call, child: Child | undefined): Promise<void> {
    if (!child || call.attempts.some(({ isInDoubt }) => isInDoubt)) call.end(RELEASE);
    else await child.run(call);
  }

  /** No job is claimed for a child that is still starting, because the wait would use up the job's timeout. */
  async #addChild(ready?: Promise<void>): Promise<void> {
    const { pool } = this;
    pool.withhold();
    await ready;
    for (let failures = 0; !pool.isStopping; failures++) {
      try {
        this.#idle.push(await this.#loadChild());
        return pool.restore();
      } catch (error) {
        await this.#afterFailure(error, RELOAD_PAUSES_S[failures]);
      }
    }
  }

  async #loadChild(): Promise<Child> {
    const { transport } = this.http;
    const child = new Child(this.isolation, transport instanceof PrivateTransport ? transport : undefined);
    this.#children.add(child);
    void child.exited.then((cause) => this.#forget(child, cause));
    await child.load(this.load);
    this.#hasLoaded = true;
    return child;
  }

  /** Once a child has run, another's failure to load may be temporary, as during a database's restart. */
  async #afterFailure(error: unknown, pauseS: number | undefined): Promise<void> {
    if (this.pool.isStopping) return;
    if (!this.#hasLoaded || !pauseS) return this.pool.fail(error);
    this.http.logger.warn(`${messageOf(error)}; trying again in ${pauseS} s`);
    await pause(pauseS);
  }

  #forget(child: Child, cause: string): void {
    this.#children.delete(child);
    if (!this.#idle.includes(child)) return;
    this.#idle.splice(this.#idle.indexOf(child), 1);
    this.http.logger.warn(`an idle child process has died (${cause})`);
    void this.#addChild(pause(1));
  }
}
