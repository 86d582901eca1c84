export type {
  ActiveJob,
  Children,
  HoldOptions,
  Spawned,
  SpawnOptions,
  StepContext,
  StepOptions,
  WaitOptions,
} from "./active-job.js";
export type { Attachment } from "./attachments/attachment.js";
export type { Attachments, SaveOptions } from "./attachments/attachments.js";
export type { NewAttachment } from "./attachments/source.js";
export type { CallOptions } from "./bounds.js";
export { type ActionOptions, Client, type ClientOptions, type LinkOptions } from "./client.js";
export { defineJob, type JobDefinition, type JobSpecification } from "./definition.js";
export type { Added, EnqueueOptions, Staged, TransactionOptions } from "./enqueued.js";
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
} from "./errors.js";
export { BusinessError, type FailureOptions, StepTimeoutError, SystemError } from "./failures.js";
export type { Item, JobDefaults, JobOptions, NamedItem, RunOptions } from "./items.js";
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
} from "./job.js";
export { JobFailedError } from "./job.js";
export type { Stored } from "./json.js";
export type { Logger } from "./logger.js";
export type { KeyOptions } from "./lookup.js";
export type { Metadata } from "./metadata.js";
export { encryption, type EncryptionOptions, type Enqueue, type Middleware } from "./middleware.js";
export type { FindOptions, Queue } from "./queue.js";
export type { Schedule, ScheduleOptions } from "./schedules.js";
export type { Schema } from "./schema.js";
export type { Duration, Time } from "./time.js";
export type { Connection, Dialect, QueryFunction } from "./transaction/connection.js";
export type { BatchHandler, BatchOptions, BatchResults, FailureHandler, Handler } from "./worker/handlers.js";
export type { Isolation } from "./worker/isolation/options.js";
export type { WorkerQueues } from "./worker/order.js";
export type { Remainder } from "./worker/remainder.js";
export type { Worker, WorkerOptions, WorkerRunOptions } from "./worker/worker.js";
