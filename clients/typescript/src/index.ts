export type { Attachment } from "./attachments/attachment.js";
export type { Attachments, SaveOptions } from "./attachments/attachments.js";
export type { NewAttachment } from "./attachments/source.js";
export { type ActionOptions, Client, type ClientOptions, type LinkOptions } from "./clients/client.js";
export { eventStream, type EventStreamOptions, sendEventStream } from "./clients/event-stream.js";
export type { Queue } from "./clients/queue.js";
export { encryption, type EncryptionOptions, type Enqueue, type Middleware } from "./hooks/middleware.js";
export { defineJob, type JobDefinition, type JobSpecification } from "./items/definition.js";
export type { Added, EnqueueOptions, Staged, TransactionOptions } from "./items/enqueued.js";
export type { Item, JobDefaults, JobOptions, NamedItem, RunOptions } from "./items/items.js";
export type { Metadata } from "./items/metadata.js";
export type { Schema } from "./items/schema.js";
export type {
  ActiveJob,
  Children,
  HoldOptions,
  Spawned,
  SpawnOptions,
  StepContext,
  StepOptions,
  WaitOptions,
} from "./model/active-job.js";
export {
  ActaError,
  ApiError,
  AttachmentError,
  AttemptTimeoutError,
  CancelledError,
  DecryptionError,
  type Issue,
  LeaseLostError,
  QueueFullError,
  ShutdownError,
  Suspension,
  TimeoutError,
  UnavailableError,
  ValidationError,
} from "./model/errors.js";
export { BusinessError, type FailureOptions, StepTimeoutError, SystemError } from "./model/failures.js";
export type {
  ChildCounts,
  Failure,
  FinalFailure,
  Graph,
  Job,
  JobRef,
  JobState,
  LinkedJob,
  LinkStatus,
  Retried,
} from "./model/job.js";
export { JobFailedError } from "./model/job.js";
export type { Stored } from "./model/json.js";
export type { AnySignals, Signal, SignalName, SignalPayload } from "./model/signals.js";
export type { StepEntry, StepFailure } from "./model/step-entry.js";
export { type AnyEvents, type Emission, type StreamEvent, voids } from "./model/stream.js";
export type { Duration, Time } from "./model/time.js";
export type { StreamOptions } from "./producing/feed.js";
export type { FindOptions, FindPageOptions, JobPage } from "./producing/find.js";
export type { Forked, ForkOptions, ForkPlan } from "./producing/fork.js";
export type { LimitOptions } from "./producing/limits.js";
export type { KeyOptions } from "./producing/lookup.js";
export type { Schedule, ScheduleOptions } from "./producing/schedules.js";
export type { QueueSettings } from "./producing/settings.js";
export type { CallOptions } from "./runtime/bounds.js";
export type { Logger } from "./runtime/logger.js";
export type { Connection, Dialect, QueryFunction } from "./transaction/connection.js";
export type { BatchHandler, BatchOptions, BatchResults, FailureHandler, Handler } from "./worker/handlers.js";
export type { Isolation } from "./worker/isolation/options.js";
export type { WorkerQueues } from "./worker/order.js";
export type { Remainder } from "./worker/remainder.js";
export type { Worker, WorkerOptions, WorkerRunOptions } from "./worker/worker.js";
