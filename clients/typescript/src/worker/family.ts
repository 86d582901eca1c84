// A running job's children and dependencies.

import { uploadInputs } from "../attachments/upload.js";
import { prepare, type Target } from "../batch.js";
import { bounded } from "../bounds.js";
import { batchTryMs, paged, type Query } from "../http.js";
import { type CheckedItem, formatItems, type NamedItem } from "../items.js";
import { type ChildCounts, type LinkedJob, toChildCounts, toLinkedJob } from "../job.js";
import { traceHeaders } from "../tracing.js";
import type { Wire } from "../wire.js";
import { CHILDREN_PREFIX, CHILDREN_SIGNAL, checkStepName, type Journal, SPAWN_PREFIX } from "./journal.js";
import { plain } from "./outcome.js";

const MAX_SPAWNED = 5000;

export class Family {
  readonly #journal: Journal;
  readonly #spawns: Promise<unknown>[] = [];
  #waits = 0;

  constructor(journal: Journal) {
    this.#journal = journal;
  }

  /** The server saves the children and the step together, so a repeat is harmless. */
  spawn(step: string, target: Target, given: Iterable<NamedItem>, detached: boolean): Promise<Wire<"Spawned">> {
    const journal = this.#journal;
    const spawned = journal.once(SPAWN_PREFIX + checkStepName(step), async () => {
      const { items, validating } = prepare(target, given, MAX_SPAWNED);
      await validating;
      if (items.some(({ files }) => files)) await this.#upload(target.queue, items);
      const options = { headers: traceHeaders(), tryMs: batchTryMs(items.length) };
      return journal.post("children", { step, queue: target.queue, detached }, ["items", formatItems(items)], options);
    });
    this.#spawns.push(spawned);
    return spawned as Promise<Wire<"Spawned">>;
  }

  /** The wait saves how many children it covers, so that a later run does not count those of later spawns. */
  async wait(): Promise<ChildCounts> {
    const journal = this.#journal;
    const step = `${CHILDREN_PREFIX}${++this.#waits}`;
    // It also covers the spawns that the handler has begun but not awaited.
    await Promise.allSettled(this.#spawns);
    const first = (await journal.note(step, () => this.#spawnedSoFar())) as number;
    const counts = toChildCounts(
      first > 0 ? await journal.read<Wire<"ChildCounts">>("children/counts", { first }) : undefined,
    );
    if (counts.unfinished > 0) await journal.run.suspend(plain({ outcome: "wait", signal: CHILDREN_SIGNAL }));
    return counts;
  }

  linked(route: "children" | "dependencies", filter: Query): AsyncGenerator<LinkedJob, void> {
    const read = async (paging: Query) => {
      const page = await this.#journal.read<Wire<"ResultPage">>(route, { ...filter, ...paging });
      // A token that has lost the claim may get only ids and statuses, which must not pass for empty outputs.
      if (page.items.some(({ queue, status }) => !queue && status !== "missing")) await this.#journal.confirmLease();
      return page;
    };
    return paged(read, toLinkedJob);
  }

  #upload(queue: string, items: readonly CheckedItem[]): Promise<void> {
    const { run, send } = this.#journal;
    const signals = [run.attempt.signal, run.session.link.lifetime];
    return bounded({}, Infinity, (scope) => uploadInputs(send, queue, items, scope), signals);
  }

  async #spawnedSoFar(): Promise<number> {
    let most = 0;
    for (const [name, value] of await this.#journal.saved()) {
      if (name.startsWith(SPAWN_PREFIX)) most = Math.max(most, (value as Wire<"Spawned">).children);
    }
    return most;
  }
}
