// Finds the saved deadline of a sleep.

import type { Journal } from "./journal.js";
import { deadlineOf, timeOf } from "./pending.js";
import { SLEEP_PREFIX, WAIT_PREFIX } from "./step-names.js";

/** What a sleep asks for in this run. */
export interface Sleep {
  /** In whole milliseconds of the ledger's clock. */
  nowMs: number;
  /** Negative for a time that has passed. */
  ms: number;
}

/** Where the handler calls an unnamed sleep. */
export interface Origin {
  /** The step that it follows. */
  after: string | null;
  /** From `callSite`. */
  site: string;
}

/** An unnamed sleep that has had some number. A change of the code, or of the order of branches, gives it to another. */
interface Slot {
  ms: number;
  after: string | null;
  /** The step around it. Other clients allow that. */
  inside: string | null;
  until: string | null;
  site?: string;
}

const SECOND_LOOK_MS = 1000;

/** Returns the sleep's deadline, or `undefined` if it is over. */
export async function namedSleep(journal: Journal, id: string, { nowMs, ms }: Sleep): Promise<number | undefined> {
  const step = `${WAIT_PREFIX}sleep:${id}`;
  return unlessOver(journal, step, deadlineOf(await journal.keep(step, timeOf(nowMs + ms))));
}

/** The same for the run's `number`th unnamed sleep. */
export async function unnamedSleep(
  journal: Journal,
  number: number,
  { after, site }: Origin,
  { nowMs, ms }: Sleep,
): Promise<number | undefined> {
  const step = `${SLEEP_PREFIX}${number}`;
  let untilMs = deadlineOf(await journal.keep(step, timeOf(nowMs + ms)));
  for (let index = 0; ; index++) {
    const note = `${WAIT_PREFIX}slot:${number}:${index}`;
    const slot = await journal.keep<Slot>(note, { ms, after, inside: null, until: timeOf(untilMs), site });
    if (slot.inside !== null || (slot.ms !== ms && slot.after !== after)) {
      untilMs = nowMs + ms;
      continue;
    }

    const savedMs = deadlineOf(slot.until);
    const holder = index === 0 ? step : note;
    // The deadline that this duration would have had from the start.
    untilMs = savedMs - slot.ms + ms;
    // Unchanged code keeps its deadline whatever it computes, and no sleep is shortened.
    const stands = ms <= slot.ms || slot.site === site || journal.has(`${note}:varies`);
    if (stands || isWoken(journal, holder, savedMs) || untilMs <= nowMs) return unlessOver(journal, holder, savedMs);

    // Other code asks for longer. Only a second run can tell whether it computes the duration.
    const isFirstLook = !journal.has(`${note}:asked`);
    if ((await journal.keep(`${note}:asked`, ms)) !== ms) {
      await journal.keep(`${note}:varies`, true);
      return unlessOver(journal, holder, savedMs);
    }
    if (isFirstLook) return nowMs + SECOND_LOOK_MS;
  }
}

/** `holder` is the step that has the deadline. */
function unlessOver(journal: Journal, holder: string, untilMs: number): number | undefined {
  return journal.run.attempt.nowMs() >= untilMs || isWoken(journal, holder, untilMs) ? undefined : untilMs;
}

/** An operator has ended the sleep. A later one that happens to have the same deadline is not meant. */
function isWoken(journal: Journal, holder: string, untilMs: number): boolean {
  return journal.has(`${WAIT_PREFIX}woken:${untilMs}`) && journal.earlier.has(holder);
}
