// Measures how long the whole process stands still. That takes a thread which no handler can block.

/** A shorter delay is ordinary load. */
export const MIN_DELAY_MS = 500;

/** Memory that threads share. After a freeze any of them may wake first, and only that one counts it. */
export interface Pulse {
  /** When a thread last ran, by `process.hrtime`. It is 0 while none keeps the pulse. */
  beatAt: BigInt64Array;
  /** The time that has not been taken yet. */
  frozenMs: Int32Array;
}

export function newPulse(): Pulse {
  return { beatAt: new BigInt64Array(new SharedArrayBuffer(8)), frozenMs: new Int32Array(new SharedArrayBuffer(4)) };
}

/** A thread must call this far more often than `MIN_DELAY_MS`, until `endPulse`. */
export function beat({ beatAt, frozenMs }: Pulse): void {
  const now = process.hrtime.bigint();
  const gapMs = Number(now - (Atomics.exchange(beatAt, 0, now) || now)) / 1e6;
  if (gapMs >= MIN_DELAY_MS) Atomics.add(frozenMs, 0, gapMs);
}

export function endPulse({ beatAt }: Pulse): void {
  Atomics.store(beatAt, 0, 0n);
}

/** How long the process was frozen since the last call. */
export function takeFrozenMs(pulse: Pulse): number {
  if (Atomics.load(pulse.beatAt, 0) !== 0n) beat(pulse);
  return Atomics.exchange(pulse.frozenMs, 0, 0);
}
