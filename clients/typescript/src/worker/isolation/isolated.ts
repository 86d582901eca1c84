// Runs each handler in a child process, which can be killed and replaced.

import type { Logger } from "../../logger.js";
import type { Attempt } from "../attempt.js";
import { RELEASE, stopped } from "../outcome.js";
import type { Pool, Runner } from "../pool.js";
import { Child } from "./child.js";
import type { Load } from "./messages.js";
import type { CheckedIsolation } from "./options.js";

export class Isolated implements Runner {
  readonly #children = new Set<Child>();
  readonly #idle: Child[] = [];

  constructor(
    private readonly pool: Pool,
    private readonly isolation: CheckedIsolation,
    private readonly load: Load,
    private readonly concurrency: number,
    private readonly logger: Logger,
  ) {}

  open(): void {
    for (let slot = 0; slot < this.concurrency; slot++) void this.#addChild();
  }

  execute(attempt: Attempt): void {
    const child = this.#idle.pop();
    void this.#run(attempt, child).then((outcome) => {
      attempt.outcome = outcome;
      if (child?.isSpent) void this.#addChild(child);
      else if (child) this.#idle.push(child);
      this.pool.finish(attempt);
    });
  }

  async close(): Promise<void> {
    for (const child of this.#idle.splice(0)) void child.dismiss();
    for (const child of this.#children) if (!child.isSpent) child.kill();
    await Promise.all(Array.from(this.#children, ({ exited }) => exited));
  }

  async #run(attempt: Attempt, child: Child | undefined) {
    if (attempt.stopReason) return stopped(attempt.stopReason);
    return child && !attempt.isInDoubt ? child.run(attempt, this.logger) : RELEASE;
  }

  /** No job is claimed for a child that is starting, which would use up the job's timeout. */
  async #addChild(replaced?: Child): Promise<void> {
    const { pool } = this;
    pool.withhold();
    try {
      if (replaced) await replaced.dismiss();
      if (pool.isStopping) return;
      const child = new Child(this.isolation);
      this.#children.add(child);
      void child.exited.then((cause) => this.#forget(child, cause));
      await child.load(this.load);
      this.#idle.push(child);
      pool.restore();
    } catch (error) {
      if (!pool.isStopping) pool.fail(error);
    }
  }

  #forget(child: Child, cause: string): void {
    this.#children.delete(child);
    if (!this.#idle.includes(child)) return;
    this.#idle.splice(this.#idle.indexOf(child), 1);
    this.logger.warn(`an idle child process has died (${cause})`);
    void this.#addChild();
  }
}
