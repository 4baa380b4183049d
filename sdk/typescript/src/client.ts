// The client.

import { Api, once } from "./api.js";
import { batches, type Change, type FollowOptions } from "./follow.js";
import { LiveRows, type LiveOptions } from "./live.js";
import { checkNames } from "./options.js";
import { variable } from "./platform.js";
import { result, statement, type Params, type Result } from "./sql.js";
import { transact, type Transaction } from "./transaction.js";
import { Transport, type Credentials } from "./transport.js";
import type { FileCell, Row } from "./values.js";
import { Worker, type Handler, type WorkerOptions } from "./worker.js";

/** A client's settings. Credentials default to DUET_TOKEN, or DUET_USER and DUET_PASSWORD. */
export interface ClientOptions extends Credentials {
  /** The namespace of unqualified names. */
  namespace?: string;
  /** The deadline of a statement. Default: 30. */
  timeoutSeconds?: number;
  /** The time after a request's first failure in which it is repeated. Default: 30. */
  retrySeconds?: number;
}

export interface SqlOptions {
  /** The content of each `FILE('name')` in the statement. */
  files?: Record<string, Blob>;
  /** Runs the statement on the rows of this user. */
  asUser?: string;
  /** Makes the write take effect once within 24 hours, also if the program runs it again. */
  idempotencyKey?: string;
  timeoutSeconds?: number;
  /** Stops the wait. A write may still take effect. */
  signal?: AbortSignal;
}

export interface RequestOptions {
  /** The JSON body of a POST. Without one, the request is a GET. */
  body?: object;
  headers?: Record<string, string>;
  /** Sends no token, as a login needs. */
  anonymous?: boolean;
  timeoutSeconds?: number;
  retrySeconds?: number;
  signal?: AbortSignal;
}

const LOGIN = ["user", "password", "token", "refreshToken"] as const;

function urls(url: string | readonly string[]): string[] {
  const all = typeof url === "string" ? url.split(",") : Array.from(url);
  if (all.length === 0 || !all.every((each) => /^\s*https?:\/\/./.test(each))) {
    throw new TypeError("the first argument must have URLs such as http://127.0.0.1:8080");
  }
  return all.map((each) => each.trim().replace(/\/$/, ""));
}

function credentials({ user, password, token, refreshToken }: Credentials): Credentials {
  if (!(user || password || token || refreshToken)) token = variable("DUET_TOKEN");
  if (token || refreshToken) return { token, refreshToken };
  user ??= variable("DUET_USER");
  password ??= variable("DUET_PASSWORD");
  if (user && password) return { user, password };
  throw new TypeError(
    "no credentials: pass user and password, or token, " +
      "or set DUET_USER and DUET_PASSWORD, or DUET_TOKEN",
  );
}

/** A client of a cluster. */
export class Client {
  readonly #api: Api;
  readonly #retrySeconds: number;

  /** `url` names any nodes, by default DUET_URL. */
  constructor(url?: string | readonly string[], options: ClientOptions = {}) {
    checkNames(options, ...LOGIN, "namespace", "timeoutSeconds", "retrySeconds");
    const { timeoutSeconds = 30, retrySeconds = 30, namespace } = options;
    const nodes = urls(url ?? variable("DUET_URL") ?? "http://127.0.0.1:8080");
    const transport = new Transport(nodes, credentials(options), { timeoutSeconds, retrySeconds });
    this.#api = new Api(transport, namespace);
    this.#retrySeconds = retrySeconds;
  }

  /** Logs in now instead of with the first request. Returns a `refreshToken`, if there is one. */
  login(): Promise<string | undefined> {
    return this.#api.transport.login();
  }

  /**
   * Runs a statement with the values of `$1`, `$2` and so on. A write takes effect once. Without
   * parameters, `sql` can have several statements. The result is that of the last.
   */
  async sql<R = Row>(sql: string, params?: Params, options: SqlOptions = {}): Promise<Result<R>> {
    checkNames(options, "files", "asUser", "idempotencyKey", "timeoutSeconds", "signal");
    const { files, asUser, idempotencyKey, timeoutSeconds, signal } = options;
    const body = statement(sql, params, asUser);
    const request = { headers: once(idempotencyKey), timeoutSeconds, signal };
    const running = files ? this.#api.upload(body, files, request) : this.#api.sql(body, request);
    return result((await running).at(-1));
  }

  /** Commits statements together in one request. */
  async batch(
    statements: readonly (readonly [sql: string, params?: Params])[],
    settings: Omit<SqlOptions, "files" | "asUser"> = {},
  ): Promise<Result[]> {
    checkNames(settings, "idempotencyKey", "timeoutSeconds", "signal");
    const { idempotencyKey, ...options } = settings;
    if (statements.length === 0) return [];
    const body = statements.map(([sql, params]) => statement(sql, params));
    const results = await this.#api.sql(body, { ...options, headers: once(idempotencyKey) });
    return results.map(result<Row>);
  }

  /**
   * Runs `work` in a transaction, which commits unless it throws. After a conflict or a change of
   * leader, `work` runs again.
   */
  transaction<T>(work: (transaction: Transaction) => Promise<T>): Promise<T> {
    return transact(this.#api, work, this.#retrySeconds);
  }

  /** Returns the content of a file in a row of this table. */
  async download(
    table: string,
    file: FileCell,
    options: Pick<SqlOptions, "asUser" | "signal"> = {},
  ): Promise<Blob> {
    checkNames(options, "asUser", "signal");
    return this.#api.download(table, file, options.asUser, options.signal);
  }

  /** Calls any route of docs/http.md with this client's token and retries. Returns its JSON. */
  async request<T>(path: string, { anonymous, ...options }: RequestOptions = {}): Promise<T> {
    // Any other text could change the host to which the token is sent.
    if (!path.startsWith("/")) throw new TypeError("the path must begin with a slash");
    const headers = { ...(options.body && once()), ...options.headers };
    return this.#api.transport.json<T>({ ...options, path, headers, isLogin: anonymous });
  }

  /** Yields the rows of a table and then every change. It resumes by itself. */
  async *follow<R = Row>(table: string, options: FollowOptions = {}): AsyncGenerator<Change<R>> {
    checkNames(options, "where", "columns", "last", "after", "signal");
    for await (const changes of batches<R>(this.#api, table, options)) yield* changes;
  }

  /** Returns a copy of the rows of a table, which stays up to date. */
  live<R = Row>(table: string, options: LiveOptions = {}): LiveRows<R> {
    checkNames(options, "where", "columns", "last", "whileHidden");
    return new LiveRows(this.#api, table, options);
  }

  /** Returns a worker that calls `handler` for each message once it runs. */
  worker<R = Row>(
    topic: string,
    group: string,
    handler: Handler<R>,
    options: WorkerOptions = {},
  ): Worker<R> {
    checkNames(options, "concurrency", "leaseSeconds", "graceSeconds", "onError");
    return new Worker(this.#api, this.#api.name(topic), group, handler, options);
  }
}
