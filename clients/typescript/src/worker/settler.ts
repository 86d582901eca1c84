// Gathers the finished jobs of one queue into waves, and sends one wave at a time.

import { clearTimeout, setTimeout } from "../runtime/timers.js";
import type { Attempt } from "./attempt.js";
import { MAX_PER_REQUEST } from "./leases.js";
import type { Delivery } from "./queue-workers.js";

// How long a finished job waits for others to join its wave.
const LINGER_MS = 1;
// A character takes up to three bytes, and a request up to 32 MiB.
const MAX_WAVE_CHARACTERS = 8 * 1024 * 1024;

export class Settler {
  readonly #finished: { attempt: Attempt; freesSlot: boolean }[] = [];
  #isSending = false;
  #linger: NodeJS.Timeout | undefined;

  /** `send` gets a wave and the number of slots that it frees, and must not reject. */
  constructor(
    private readonly send: (wave: Attempt[], slots: number) => Promise<Delivery | undefined>,
    private readonly onSent: (slots: number, claimed: Delivery | undefined) => void,
  ) {}

  get isIdle(): boolean {
    return !this.#isSending && this.#finished.length === 0;
  }

  /** If the jobs have a slot, it is free once the last of them is settled. */
  add(attempts: readonly Attempt[], hasSlot: boolean): void {
    for (const attempt of attempts) this.#finished.push({ attempt, freesSlot: hasSlot && attempt === attempts.at(-1) });
  }

  /** Sends a wave now if no job is left to join it, or else after a moment. */
  gather(mayGrow: boolean): void {
    if (this.#isSending || this.#finished.length === 0) return;
    if (mayGrow) this.#linger ??= setTimeout(() => void this.#sendWave(), LINGER_MS);
    else void this.#sendWave();
  }

  close(): void {
    clearTimeout(this.#linger);
  }

  async #sendWave(): Promise<void> {
    clearTimeout(this.#linger);
    this.#linger = undefined;
    this.#isSending = true;
    let characters = 0;
    const excess = this.#finished.findIndex(
      ({ attempt }) => (characters += attempt.outcome?.json.length ?? 0) > MAX_WAVE_CHARACTERS,
    );
    const wave = this.#finished.splice(0, Math.min(excess < 0 ? Infinity : excess, MAX_PER_REQUEST));
    const attempts = wave.map(({ attempt }) => attempt);
    const slots = wave.filter(({ freesSlot }) => freesSlot).length;
    const claimed = await this.send(attempts, slots);
    this.#isSending = false;
    this.onSent(slots, claimed);
  }
}
