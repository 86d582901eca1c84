// What handlers and middleware see of a job. `worker/running-job.ts` implements it.

import type { Attachment } from "../attachments/attachment.js";
import type { Attachments } from "../attachments/attachments.js";
import type { NewAttachment } from "../attachments/source.js";
import type { JobDefinition } from "../items/definition.js";
import type { Item, NamedItem, RunOptions } from "../items/items.js";
import type { Metadata } from "../items/metadata.js";
import type { CallOptions } from "../runtime/bounds.js";
import type { Connection } from "../transaction/connection.js";
import type { ChildCounts, FinalFailure, LinkedJob, LinkStatus } from "./job.js";
import type { Stored } from "./json.js";
import type { AnySignals, SignalName, SignalPayload } from "./signals.js";
import type { AnyEvents, Emission } from "./stream.js";
import type { Duration, Time } from "./time.js";

/** What a step's function gets. */
export interface StepContext {
  /** Aborted at the step's `timeout`, and whenever the job's own signal is. */
  readonly signal: AbortSignal;
}

export interface StepOptions {
  /**
   * How many tries the function gets, including the first. The count survives a crash. A short delay passes in place,
   * and a long one gives the job back, like a sleep. A `BusinessError` is not retried, and the `retryAfter` of a
   * `SystemError` replaces the back-off.
   *
   * The handler gets the error of the last try. If it does not catch that, the job fails without a retry.
   */
  maxAttempts?: number | undefined;
  /** The delay between tries, as for a job. It needs `maxAttempts`. */
  backoff?: RunOptions["backoff"];
  /**
   * How long each try may take. The try then fails with a `StepTimeoutError`, its signal is aborted, and a later result
   * is discarded. With a `connection`, the function has to end before the step does.
   */
  timeout?: Duration | undefined;
  /**
   * The name of one of the queue's limits, from whose rate and windows each try takes units before it begins. A replay
   * takes none. A short wait for them passes in place, outside the `timeout`. A long one gives the job back, like a
   * sleep. With a `connection`, or inside another step that has a limit, every wait passes in place, however long.
   * The transaction stays open meanwhile.
   *
   * If the queue has no such limit, or the cost can never fit, the job fails for good with the code `step-limit`.
   */
  limit?: string | undefined;
  /** How many units each try takes, from 1 (the default) to 1,000,000. It needs `limit`. */
  cost?: number | undefined;
  /**
   * Your own and your libraries' classes of errors that the function may throw, each by its exact class. A later run
   * needs them to throw a saved failure again, because JavaScript cannot find a class by its name.
   *
   * An error of another class comes back with its message and data. If the handler then tests it with `instanceof`,
   * even against `Error`, or uses a part that could not be saved, the job fails with the code `unknown-error-class`.
   * Built-in errors, those of this package and thrown values need no entry.
   */
  errors?: readonly (abstract new (...parameters: never[]) => unknown)[] | undefined;
  /**
   * Your open transaction, in the PostgreSQL database that holds the ledger. The step is saved when that commits, so
   * what `work` writes through it is applied exactly once. If the job's claim is lost by then, the commit fails.
   *
   * ```typescript
   * await db.transaction((tx) => job.step("charge", () => charge(tx, order), { connection: tx }));
   * ```
   *
   * Any isolation level works, and `work` must not end the transaction. A step that fails is rolled back to a
   * savepoint, so the transaction can go on. A step that was rolled back does not count as a call, so the handler may
   * repeat its transaction. If it does not, a serialization failure, a deadlock or a lost connection retries the job
   * without using an attempt.
   *
   * A later run cannot tell such a repeat from the next turn of a loop. Unless the rollback recurs, it fails for good at
   * a new call of that name, with the code `uncommitted`. So give each turn its own name.
   *
   * Steps can nest on one connection, but cannot run on it at once. If the transaction ends while `work` runs, as around
   * `Promise.all`, later writes may commit without the step. The job then fails for good, with the code
   * `transaction-ended`.
   *
   * Commit before the handler returns or waits, and before a plain step around this one ends. Otherwise the attempt
   * fails with the code `uncommitted`, even if the handler has rolled back on purpose. After a rollback it also fails
   * before any other step, spawn, wait or patch begins. If another step was saved while the transaction was open, the
   * job is not retried. To go on after a failed transaction, put it inside a plain step of another name, and catch that
   * step's error.
   */
  connection?: Connection;
}

export interface HoldOptions {
  /** The limit's name. By default it is that of the step around the call, or else the job's most specific one. */
  limit?: string | undefined;
}

export interface WaitOptions {
  /** The wait's name, by which later runs recognise it even if the handler has changed. */
  step: string;
}

export interface SpawnOptions {
  /** Detached children are not awaited, and not cancelled with their parent. */
  detached?: boolean | undefined;
  /** As for a step, the classes of errors that `items` or an enqueue hook may throw. */
  errors?: StepOptions["errors"];
}

export interface Spawned {
  /** One for each item, in order. */
  ids: string[];
  /** The positions of items whose deduplication key was taken. Their ids are those of existing jobs, which are not children. */
  duplicates: number[];
  detached: boolean;
  /** The number of awaited children of this spawn and the earlier ones. */
  children: number;
}

/**
 * The children that a wait has covered, all of which have finished.
 *
 * If one has not succeeded, a handler that reads `counts` or calls `results` decides for itself. One that returns
 * without doing so fails with the code `child-failed`. Once the handler has gone on to a step or a wait, later runs
 * see the same outcomes, even if a child has been restarted since.
 */
export interface Children {
  readonly counts: ChildCounts;
  /** Lists them in the order in which they were spawned, a page at a time. `Result` is not checked. */
  results<Result = unknown>(options?: {
    status?: LinkStatus | undefined;
  }): AsyncGenerator<LinkedJob<Stored<Result>>, void>;
}

/**
 * The job that a handler is running. It is settled only after the calls on it have ended, awaited or not.
 *
 * A call after the handler has returned is refused. If nothing catches that, as in `forEach(async …)`, the job fails
 * with the code `not-awaited`, unless it has its outcome already.
 */
export interface ActiveJob<Payload = unknown, Signals = AnySignals, Events = AnyEvents> {
  readonly id: string;
  /** With a schema, the validator's output. Middleware sees the stored payload first, and may replace it. */
  payload: Payload;
  /** Spawned children inherit it, as do the jobs that the handler enqueues, unless it is a batch handler. */
  readonly metadata: Readonly<Metadata>;
  /** How many units of a rate limit each start uses. */
  readonly cost: number;
  /** In an on-failure handler: which job has failed, and how. */
  readonly failure: FinalFailure | undefined;
  /** The qualified name. */
  readonly queue: string;
  readonly name: string | undefined;
  readonly key: string | undefined;
  readonly lane: string | undefined;
  /** The number of attempts, with this one. They count from the last step that an earlier attempt has saved. */
  readonly attempts: number;
  readonly maxAttempts: number;
  /** Grows with each claim, so other systems can use it to reject a stale worker. */
  readonly fence: number;
  /** The time that the job stands for, such as its schedule's tick. */
  readonly scheduledAt: Date | undefined;
  /** The attempt's deadline, on the server's clock. */
  readonly timeoutAt: Date | undefined;

  /**
   * Aborted when work should stop. Pass it to whatever the handler waits for. `check`, `progress`, `step` and `spawn`
   * reject with its reason.
   *
   * A handler that ignores it may still succeed, but after a timeout only for half a second. If the handler throws any
   * error instead, or the signal has ended a step or a wait, the reason decides:
   *
   * - After a `CancelledError`, the job is cancelled. The worker notices a cancellation at its next heartbeat,
   *   or when it saves a step.
   * - After an `AttemptTimeoutError`, the job has a system failure with the code `timeout`. If it has lost its time
   *   to an outage of the server or to a blocked event loop, it runs again without using an attempt, unless it is
   *   not retryable.
   * - After a `ShutdownError`, the job is released without using an attempt.
   * - After a `LeaseLostError`, the job is unchanged, because it no longer belongs to this worker.
   */
  readonly signal: AbortSignal;

  /** Every field that the server sent. It is never decrypted. */
  readonly raw: Readonly<Record<string, unknown>>;

  /**
   * The job's files. A name stands for the input that has it, or else the newest result. The job's signal ends these
   * calls, which have no default timeout.
   */
  readonly attachments: Attachments;

  /** Rejects with the signal's reason if work should stop. If heartbeats have failed for a whole lease, it asks the server first. */
  check(): Promise<void>;

  /** Shows the job as running instead of claimed. The worker does not do this itself, which saves a request. */
  start(): Promise<void>;

  /** Calls `check`, then sets the progress text, cut to 4 KiB. A replay sets none until it has passed its last saved step. */
  progress(text: string): Promise<void>;

  /** Appends a line to the job's log. A replay appends none until it has passed its last saved step. */
  log(text: string): Promise<void>;

  /**
   * Adds an event to the job's stream, which `Client.stream` reads: a JSON value of up to 1 MiB, and a name for it.
   *
   * It does not wait for the ledger. Its promise is pending only while the buffer is full, so await it where events can
   * come fast. Events are durable before their step is saved or their job settles. A replay emits nothing again, and
   * code that runs again replaces its earlier events. A refused event fails the job, even if nothing awaits it.
   */
  emit(...event: Emission<Events>): Promise<void>;

  /**
   * Adds a file as a result of this claim, replacing one of the same name. It works after the job's signal was aborted,
   * until the worker has stopped or, except after a timeout, the job is claimed again.
   *
   * Each claim can add 100 files of 100 MiB each.
   */
  attach(file: NewAttachment, options?: CallOptions): Promise<Attachment>;

  /**
   * Calls `work` and saves its value as JSON, or returns the value that an earlier run has saved for this call.
   *
   * Each call is a new step, so a loop can use one name. Parallel branches cannot: the job then fails with the code
   * `step-name-clash`. Calls that do not overlap are noticed only in the branches of `Promise.all`, `allSettled` and
   * `any`, after a branch's first `await`.
   *
   * An error that the handler does not catch retries the job. If the handler goes on to another step or a wait, the
   * failure is saved first, and later runs get the same error; see {@link StepOptions.errors}. Throwing a saved failure
   * on fails the job without a retry, so give a step that may pass on another try its own `maxAttempts`.
   *
   * A step that loses a `Promise.race` against your own timer goes on, and is saved. In a later run it returns only
   * once the handler has come to the step or wait that followed the timer. To stop a step, give it a `timeout`.
   *
   * A rollback of your own transaction does not undo a saved step, and no later run repeats its writes. So commit
   * inside `work`, or pass the transaction as {@link StepOptions.connection}.
   *
   * The name may not start with `sleep:`, `wait:`, `acta.wait:`, `acta.patch:`, `acta.spawn:`, `acta.children:`,
   * `acta.await:` or `acta.again:`.
   *
   * Steps and waits are stored as by Rust and Python, so a worker in any of the three can resume the job. Python saves
   * a value that JSON lacks, such as a `Decimal`, as `{"acta.type": …, "value": …}`, and a step here returns that
   * object.
   */
  step<Value>(
    name: string,
    work: (context: StepContext) => Value | PromiseLike<Value>,
    options?: StepOptions,
  ): Promise<Stored<Value>>;

  /**
   * Gives the job back for a duration, or until a time. The handler then runs again from the top, and passes this call.
   *
   * Like every wait, it uses no attempt, and leaves the handler by throwing `Suspension`. Put every side effect in a
   * step. The option `step` names the wait, so that it survives a change of the handler.
   *
   * In a `Promise.all`, each wait keeps its own deadline. The job is given back as soon as no branch has a call on it
   * in progress, so put a branch's other asynchronous work in steps. If another branch has the same wait,
   * the job fails with the code `step-name-clash`.
   *
   * While a step keeps the job running, a wait ends in the process; a signal can take 10 seconds to be noticed. A
   * handler that goes on after its `Suspension` is left behind when a wait is due, but has at least the worker's `grace`.
   * A batch has one more `grace` for each job that does not wait, and then times out.
   *
   * A wait cannot lose a `Promise.race`; give `waitForSignal` a `timeout` instead. If the handler returns while the
   * loser is pending, the job fails with the code `wait-abandoned`. If it first awaits anything but a call on the job,
   * the loser may suspend it, and the worker logs a warning. A wait inside a step fails it with `wait-in-step`.
   */
  sleep(until: Time, options: WaitOptions): Promise<void>;

  /**
   * Starts no job under this one's limit, or its partition, for a duration or until a time, on any worker. This job is
   * given back for as long, without using an attempt, and its handler then runs again from the top. It works inside a step.
   * The steps that name the limit are held too.
   */
  holdLimit(until: Time, options?: HoldOptions): Promise<never>;

  /** Like `sleep`, until a signal arrives. Returns its payload, whose type is not checked when it arrives. */
  waitForSignal<Signal = unknown, Name extends SignalName<Signals> = SignalName<Signals>>(
    signal: Name,
    options: WaitOptions & { timeout?: undefined },
  ): Promise<Stored<SignalPayload<Signals, Name, Signal>>>;
  /** Returns `undefined` if the signal has not arrived after `timeout`. */
  waitForSignal<Signal = unknown, Name extends SignalName<Signals> = SignalName<Signals>>(
    signal: Name,
    options: WaitOptions & { timeout?: Duration | undefined },
  ): Promise<Stored<SignalPayload<Signals, Name, Signal>> | undefined>;

  /**
   * Returns the payloads of the signals of this name that have arrived, oldest first, without waiting. Later runs get
   * the same ones here, even if there were none. One call takes up to 1,000 signals or 16 MiB. Like a wait, it cannot
   * be inside a step.
   */
  takeSignals<Signal = unknown, Name extends SignalName<Signals> = SignalName<Signals>>(
    signal: Name,
    options: WaitOptions,
  ): Promise<Stored<SignalPayload<Signals, Name, Signal>>[]>;

  /**
   * False if an earlier run went past this place before the call was added, and otherwise true. The answer is saved.
   *
   * Remember to await it, because a promise is always truthy.
   */
  patched(name: string): Promise<boolean>;

  /** Adds up to 5,000 children, all or none. A later run gets the ids saved for this call, without reading `items`. */
  spawn<Input>(
    step: string,
    job: JobDefinition<Input, unknown, unknown>,
    items: Iterable<Item<NoInfer<Input>>>,
    options?: SpawnOptions,
  ): Promise<Spawned>;
  /** The same without a definition. `queue` is by default this job's, or in an on-failure handler the failed job's. */
  spawn(
    step: string,
    items: Iterable<NamedItem>,
    options?: SpawnOptions & { queue?: string | undefined },
  ): Promise<Spawned>;

  /** Like `sleep`, until all children spawned so far have finished in any way. Returns at once if they have. */
  waitForChildren(options: WaitOptions): Promise<Children>;

  /** Lists the jobs that this one ran after, with their outputs, in the order of its `after`. `Result` is not checked. */
  dependencies<Result = unknown>(options?: {
    status?: LinkStatus | undefined;
  }): AsyncGenerator<LinkedJob<Stored<Result>>, void>;

  /**
   * Sets the listener that hears the job's outcome, with the failure if it or its batch has failed.
   * @internal
   */
  onEnd(listener: (failure: { message: string; type: string } | undefined) => void): void;
}
