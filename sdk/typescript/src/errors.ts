// Errors of requests and of waits, and errors with which a handler returns its message.

interface Subject {
  reason?: string;
  sqlstate?: string;
  table?: string;
  column?: string;
  constraint?: string;
}

interface Flags extends Subject {
  retryable?: boolean;
  maybeApplied?: boolean;
  details?: Record<string, number>;
  cause?: unknown;
}

/** A request has failed. */
export class DuetError extends Error {
  override name = "DuetError";
  /** One of the codes in docs/errors.md. */
  readonly code: string;
  /** Tells the cases of one code apart, such as "USER_MAX_BYTES", if the node has sent it. */
  readonly reason?: string;
  /** True if the same request may succeed later. */
  readonly retryable: boolean;
  /** True if the request may have taken effect. */
  maybeApplied: boolean;
  /** The `statement`, `line` and `column` of the error, and the `committed` statements. */
  readonly details: Record<string, number>;
  /** PostgreSQL's code for the error of a statement, such as "23505". */
  readonly sqlstate?: string;
  /** The table that the error is about. */
  readonly table?: string;
  /** The column that the error is about. */
  readonly column?: string;
  /** The violated constraint. */
  readonly constraint?: string;
  /** The seconds after which the node expects the request to succeed, if it has said so. */
  retryAfter?: number;

  constructor(message: string, code = "", flags: Flags = {}) {
    super(message, flags.cause === undefined ? {} : { cause: flags.cause });
    this.code = code;
    this.reason = flags.reason;
    this.retryable = flags.retryable ?? false;
    this.maybeApplied = flags.maybeApplied ?? false;
    this.details = flags.details ?? {};
    this.sqlstate = flags.sqlstate;
    this.table = flags.table;
    this.column = flags.column;
    this.constraint = flags.constraint;
  }
}

/** Returns `maybeApplied`, unless that only says that earlier statements have committed. */
export function hasUnknownOutcome({ maybeApplied, details, sqlstate }: DuetError): boolean {
  return maybeApplied && (details.committed === undefined || sqlstate === "08007");
}

/** The credentials are missing, wrong or expired. */
export class AuthenticationError extends DuetError {
  override name = "AuthenticationError";
}

/** The user may not do this. */
export class PermissionDenied extends DuetError {
  override name = "PermissionDenied";
}

/** A table, topic or file does not exist. */
export class NotFound extends DuetError {
  override name = "NotFound";
}

/** A row violates a constraint of its table. */
export class ConstraintViolation extends DuetError {
  override name = "ConstraintViolation";
}

/** A primary or unique key exists already. */
export class UniqueViolation extends ConstraintViolation {
  override name = "UniqueViolation";
}

/** The transaction was not committed, and can be repeated. */
export class WriteConflict extends DuetError {
  override name = "WriteConflict";
}

/** The worker no longer holds the message. */
export class LeaseLost extends DuetError {
  override name = "LeaseLost";
}

/** No node has served the request in time. Check `maybeApplied`. */
export class Unavailable extends DuetError {
  override name = "Unavailable";
}

/** The deadline of a wait for a signal, or for children, has passed. */
export class WaitTimeout extends Error {
  override name = "WaitTimeout";
}

/** The message is cancelled, so its job begins no further step or wait. */
export class Cancelled extends Error {
  override name = "Cancelled";
}

/** Thrown by a handler: the group gives the message up without another attempt. */
export class Reject extends Error {
  override name = "Reject";
}

/** Thrown by a handler: the message returns after a delay, and this attempt does not count. */
export class RetryLater extends Error {
  override name = "RetryLater";

  constructor(readonly seconds: number) {
    super(`the message returns after ${seconds} s`);
    if (!(seconds >= 0)) throw new RangeError(`the delay must not be negative, but is ${seconds}`);
  }
}

const CLASSES: Record<string, typeof DuetError> = {
  MISSING_AUTHORIZATION: AuthenticationError,
  TOKEN_EXPIRED: AuthenticationError,
  INVALID_CREDENTIALS: AuthenticationError,
  PERMISSION_DENIED: PermissionDenied,
  FORBIDDEN: PermissionDenied,
  NOT_FOUND: NotFound,
  TABLE_NOT_FOUND: NotFound,
  UNIQUE_VIOLATION: UniqueViolation,
  NOT_NULL_VIOLATION: ConstraintViolation,
  CHECK_VIOLATION: ConstraintViolation,
  FOREIGN_KEY_VIOLATION: ConstraintViolation,
  WRITE_CONFLICT: WriteConflict,
  LEASE_LOST: LeaseLost,
};

interface ErrorBody extends Subject {
  error?: string | ErrorBody;
  message?: string;
  code: string;
  retryable?: boolean;
  maybe_applied?: boolean;
  details?: Record<string, number>;
}

/** Returns the error in a body with any of the three forms that nodes send, or undefined. */
export function fromBody(text: string): DuetError | undefined {
  try {
    const body = JSON.parse(text) as ErrorBody;
    const fields = typeof body.error === "object" ? body.error : body;
    const { code, retryable, maybe_applied: maybeApplied } = fields;
    if (maybeApplied === undefined) return undefined;
    const Class = CLASSES[code] ?? (retryable ? Unavailable : DuetError);
    const message = fields.message ?? (fields.error as string);
    return new Class(message, code, { ...fields, maybeApplied });
  } catch {
    return undefined;
  }
}

/** Returns the error in a response, which may come from a proxy instead of a node. */
export async function fromResponse(response: Response): Promise<DuetError> {
  const { status, url } = response;
  const text = await response.text();
  const message = `${url} responded with HTTP ${status}: ${JSON.stringify(text.slice(0, 200))}`;
  const error = fromBody(text);
  const wait = Number(response.headers.get("Retry-After"));
  if (error && wait > 0) error.retryAfter = wait;
  return (
    error ??
    (status >= 500 || status === 429
      ? new Unavailable(message, "", { retryable: true, maybeApplied: status >= 500 })
      : new DuetError(message))
  );
}
