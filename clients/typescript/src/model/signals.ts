// The types of a job's signals. `Signals` maps their names to their payloads, and is `unknown` if they have no types.

/** Signals without types. Unlike with `unknown`, code that is written for them also takes a job whose signals have types. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any
export type AnySignals = any;

/** The name of one of a job's signals. */
export type SignalName<Signals> = unknown extends Signals ? string : keyof Signals & string;

/** The payload of the signal `Name`. It is `Untyped` if the job's signals have no types. */
export type SignalPayload<Signals, Name, Untyped = unknown> = unknown extends Signals
  ? Untyped
  : Signals[Name & keyof Signals];

/** A signal that was sent to a job. */
export interface Signal {
  name: string;
  payload: unknown;
}
