// SQL, live rows and workers for the database Duet, in Node.js and browsers.

export { currentAnswer, currentMessage, type TokenRow } from "./answers.js";
export { ChildFailed, type Child, type ChildOutcome, type Parent } from "./children.js";
export {
  Client,
  type ClientOptions,
  type JobStatus,
  type RequestOptions,
  type SignalOptions,
  type SqlOptions,
} from "./client.js";
export {
  AuthenticationError,
  Cancelled,
  ConstraintViolation,
  DuetError,
  LeaseLost,
  NotFound,
  PermissionDenied,
  Reject,
  RetryLater,
  Unavailable,
  UniqueViolation,
  WaitTimeout,
  WriteConflict,
} from "./errors.js";
export type { Change, FollowOptions, Query } from "./follow.js";
export type {
  Job,
  MessageOptions,
  QueryOptions,
  StreamOptions,
  WaitOptions,
  WriteOptions,
} from "./job.js";
export type { LiveOptions, LiveRows, LiveState } from "./live.js";
export type { DeadLetter } from "./lease.js";
export { textOf, type ChatMessage } from "./parts.js";
export type { RaceMember, Winner } from "./race.js";
export type { Params, Result } from "./sql.js";
export type { Signal } from "./steps.js";
export type { Transaction } from "./transaction.js";
export { json, type FileCell, type Row } from "./values.js";
export type { WakeHandler, WakeOptions } from "./wake.js";
export type { RunOptions, Worker, WorkerOptions } from "./worker.js";
