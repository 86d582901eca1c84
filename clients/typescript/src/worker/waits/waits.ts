// The waits and patches of one run. The server decides about each; this counts the calls and suspends the handler.

import { ValidationError } from "../../errors.js";
import { type ChildCounts, toChildCounts } from "../../job.js";
import { checkName } from "../../names.js";
import type { Moment } from "../../time.js";
import type { Wire } from "../../wire.js";
import { plain } from "../outcome.js";
import type { Family } from "./family.js";
import type { Journal } from "./journal.js";
import type { Place } from "./run-progress.js";
import { isInStepOf } from "./step-context.js";
import { labelOf, short } from "./step-names.js";

const CHILDREN_SIGNAL = "acta.children";
const MIN_LOOK_MS = 100;
const MAX_POLL_MS = 2000;

/** A call of a wait by the handler. */
interface Asked {
  kind: "sleep" | "signal" | "children";
  signal?: string;
  name: string | undefined;
  place: Place;
  /** The duration of a sleep. */
  ms?: unknown;
  /** For a wait for children: how many the earlier spawns have added. */
  spawned?: Promise<number>;
}

export class Waits {
  readonly #journal: Journal;
  /** The number of calls of each wait, so that each turn of a loop has a new one. */
  readonly #calls = new Map<string, number>();
  /** The named waits that have been called, and are not over. */
  readonly #open = new Set<string>();
  /** For each call in turn, its wait if that is not over. */
  readonly #pending: (Wire<"PendingWait"> | undefined)[] = [];
  readonly #patches = new Map<string, boolean>();

  constructor(journal: Journal) {
    this.#journal = journal;
  }

  async sleep(end: Moment, name: string | undefined, place: Place): Promise<void> {
    const until = typeof end === "number" ? Math.floor(end) : end.toISOString();
    await this.#pass({ kind: "sleep", name, place, ms: until }, (call) => ({ kind: "sleep", call, until }));
  }

  async signal(signal: string, timeoutMs: number, name: string | undefined, place: Place): Promise<unknown> {
    checkName("a signal's name", signal);
    const until = timeoutMs === Infinity ? undefined : Math.floor(timeoutMs);
    const { entry } = await this.#pass({ kind: "signal", signal, name, place }, (call, passed) => {
      return { kind: "signal", call, signal, until, passed: name === undefined ? passed : undefined };
    });
    const { payload, timedOut } = this.#journal.get(entry ?? "") as { payload?: unknown; timedOut?: boolean };
    return timedOut ? undefined : (payload ?? null);
  }

  async children(family: Family, name: string | undefined, place: Place): Promise<ChildCounts> {
    const asked: Asked = { kind: "children", name, place, spawned: family.spawned() };
    const { children } = await this.#pass(asked, (call, _, spawned) => ({ kind: "children", call, spawned }));
    return toChildCounts(children ?? undefined);
  }

  async patched(name: string): Promise<boolean> {
    const journal = this.#journal;
    const key = `patch:1::${labelOf("a patch's name", name)}`;
    const ask = async (last: boolean) =>
      (await journal.ask(() => ({ kind: "patch", name, ahead: journal.ahead(), last }))).patched;
    // Yielding waits for the other operations, so inside a step it would wait for that step for ever.
    const mayYield = !isInStepOf(journal.run);
    await journal.ready();
    let answer = this.#patches.get(key) ?? journal.known(key)?.answer.patched ?? (await ask(!mayYield));
    // The saved steps that this run has not come to may be those of another branch.
    answer ??= (await journal.run.branches.yield().then(() => ask(true))) === true;
    this.#patches.set(key, answer);
    return answer;
  }

  /** Returns the answer once the wait is over. The wait gets its identity at the call, before any await. */
  async #pass(
    { kind, signal = "", name, place, ms, spawned }: Asked,
    question: (call: Wire<"WaitCall">, passed: string[], spawned: number) => Wire<"WaitQuestion">,
  ): Promise<Wire<"WaitAnswer">> {
    const journal = this.#journal;
    const id = `${short(signal)}:${name === undefined ? "" : labelOf("step, the name of a wait,", name)}`;
    const identity = `${kind}:${id}`;
    const count = (this.#calls.get(identity) ?? 0) + 1;
    this.#calls.set(identity, count);
    const passed = journal.runProgress.passedSoFar();
    const index = this.#pending.push(undefined) - 1;
    return this.#alone(identity, name, async () => {
      await journal.ready();
      const children = (await spawned) ?? 0;
      const known = () => {
        const { answer, place: saved } = journal.known(`${kind}:${count}:${id}`) ?? {};
        const isSame = !saved || saved.after === place.after || (ms !== undefined && saved.ms === ms);
        return isSame && !(saved?.before && passed.has(saved.before)) && children === 0 ? answer : undefined;
      };
      const asked = () => question({ name, count, after: place.after }, passed.all(), children);
      for (let looks = 0; ; looks++) {
        // An answer that was given in advance is out of date once the wait has been pending.
        const answer = await journal.ask(asked, looks === 0 ? known : undefined);
        if (answer.changed) journal.run.halt("wait-changed", answer.changed);
        if (answer.nextNote) place.nextNotes.push(answer.nextNote);
        this.#pending[index] = answer.pending ? { ...answer.pending, ...(signal && { signal }) } : undefined;
        if (!answer.pending) return answer;
        await this.#suspendUnlessBusy(this.#nextLookMs(answer.pending, looks));
        await journal.ready();
      }
    });
  }

  /** Other branches go on first. One may bring about what this waits for, or fail the job instead. */
  async #suspendUnlessBusy(limitMs: number): Promise<void> {
    const { run } = this.#journal;
    if (!(await run.branches.exhaust(limitMs))) {
      // The ledger hands over a signal only when the run ends. Until then, no other wait may win a race against it.
      if (!this.#pending.some((wait) => wait?.signal && wait.signal !== CHILDREN_SIGNAL)) return;
      await run.branches.exhaust(Infinity);
    }
    run.suspend(plain({ outcome: "wait", waits: this.#pending.flatMap((wait) => wait ?? []) }));
  }

  /** When to ask again whether a wait is over, if other branches are still busy. */
  #nextLookMs({ until }: Wire<"PendingWait">, looks: number): number {
    if (until) return Math.max(Date.parse(until) - this.#journal.nowMs(), MIN_LOOK_MS);
    return Math.min(MIN_LOOK_MS * 2 ** looks, MAX_POLL_MS);
  }

  /** Waits of one name are told apart by their order, which between parallel branches differs from run to run. */
  async #alone<T>(identity: string, name: string | undefined, wait: () => Promise<T>): Promise<T> {
    if (name === undefined) return wait();
    if (this.#open.has(identity)) {
      throw new ValidationError(
        `two parallel branches wait under the name ${JSON.stringify(name)}; give each branch its own name`,
      );
    }
    this.#open.add(identity);
    try {
      return await wait();
    } finally {
      this.#open.delete(identity);
    }
  }
}
