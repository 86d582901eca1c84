// The waits and patches of one run. Each gets its identity at the call, before any await.

import { ValidationError } from "../../errors.js";
import type { ChildCounts } from "../../job.js";
import { checkName } from "../../names.js";
import type { Moment } from "../../time.js";
import type { Family } from "./family.js";
import type { Journal } from "./journal.js";
import { Pending, RESERVED_SIGNALS } from "./pending.js";
import type { Place } from "./run-progress.js";
import { SignalLog, UNTIL_PREFIX } from "./signal-log.js";
import { namedSleep, type Origin, type Sleep, unnamedSleep } from "./sleeps.js";
import { isInStepOf } from "./step-context.js";
import { CHILDREN_PREFIX, ENTRY_PREFIX, labelOf, PATCH_PREFIX, short, WAIT_PREFIX } from "./step-names.js";

/** The notes that show how far a run has come. */
const MARKING_NOTES = [`${WAIT_PREFIX}sleep:`, UNTIL_PREFIX, `${WAIT_PREFIX}children:`];

export class Waits {
  readonly #journal: Journal;
  readonly #pending: Pending;
  readonly #calls = new Map<string, number>();
  /** The identities of the named waits that have been called, and are not over. */
  readonly #open = new Set<string>();
  #madeLog: SignalLog | undefined;

  constructor(journal: Journal) {
    this.#journal = journal;
    this.#pending = new Pending(journal);
  }

  async namedSleep(until: Moment, name: string): Promise<void> {
    const label = waitLabel(name);
    const id = `${this.#count(`sleep:${label}`)}:${label}`;
    return this.#alone(`sleep:${label}`, name, async () => {
      const untilMs = await namedSleep(this.#journal, id, this.#sleepUntil(until));
      if (untilMs !== undefined) await this.#pending.sleep(untilMs);
    });
  }

  async unnamedSleep(until: Moment, origin: Origin): Promise<void> {
    const untilMs = await unnamedSleep(this.#journal, this.#count("sleep"), origin, this.#sleepUntil(until));
    if (untilMs !== undefined) await this.#pending.sleep(untilMs);
  }

  async signal(signal: string, timeoutMs: number, name: string | undefined, place: Place): Promise<unknown> {
    if (RESERVED_SIGNALS.includes(checkName("a signal's name", signal))) {
      throw new ValidationError(
        `the signal ${signal} is reserved; choose another name, or use waitForChildren or the option after`,
      );
    }
    const journal = this.#journal;
    const identity = `${short(signal)}:${waitLabel(name)}`;
    const id = `${this.#count(`signal:${identity}`)}:${identity}`;
    const call = this.#count("signal");
    const hasPassed = journal.runProgress.passedSoFar();
    journal.reach(UNTIL_PREFIX + id);
    return this.#alone(`signal:${identity}`, name, async () => {
      await journal.load();
      journal.run.throwIfDecided();
      const found = await this.#log.resolve({ id, signal, isNamed: name !== undefined, timeoutMs, place, hasPassed });
      if (typeof found === "number") return this.#pending.signal({ signal, untilMs: found, call });
      return found.timedOut ? undefined : (found.payload ?? null);
    });
  }

  async children(family: Family, name: string | undefined): Promise<ChildCounts> {
    const label = waitLabel(name);
    const count = this.#count(`children:${label}`);
    return this.#alone(`children:${label}`, name, async () => {
      const counts = await family.count(label ? `${WAIT_PREFIX}children:${count}:${label}` : CHILDREN_PREFIX + count);
      return counts.unfinished > 0 ? this.#pending.children() : counts;
    });
  }

  async patched(name: string): Promise<boolean> {
    const journal = this.#journal;
    const step = PATCH_PREFIX + labelOf("a patch's name", name);
    // The step around this call would never end.
    const mayYield = !isInStepOf(journal.run);
    await journal.load();
    // What this run has not come to may lie in another branch.
    if (mayYield && !journal.has(step) && this.#isReplaying) await journal.run.branches.yield();
    return journal.keep(step, journal.has(step) || !this.#isReplaying);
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

  #sleepUntil(until: Moment): Sleep {
    const nowMs = this.#journal.nowMs();
    return { nowMs, ms: typeof until === "number" ? until : until.getTime() - nowMs };
  }

  /** Whether an earlier run has been somewhere that this one has not. */
  get #isReplaying(): boolean {
    return this.#log.hasNumberedEntry || this.#journal.unreached().some(isMarker);
  }

  get #log(): SignalLog {
    return (this.#madeLog ??= new SignalLog(this.#journal));
  }

  /** Counts the calls with one identity, so that each turn of a loop has a new wait. */
  #count(identity: string): number {
    const count = (this.#calls.get(identity) ?? 0) + 1;
    this.#calls.set(identity, count);
    return count;
  }
}

/** Empty for an unnamed wait. */
function waitLabel(name: string | undefined): string {
  return name === undefined ? "" : labelOf("step, the name of a wait,", name);
}

function isMarker(step: string): boolean {
  if (step.startsWith(WAIT_PREFIX)) return MARKING_NOTES.some((prefix) => step.startsWith(prefix));
  return !step.startsWith(PATCH_PREFIX) && !step.startsWith(ENTRY_PREFIX);
}
