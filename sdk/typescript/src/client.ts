// The client.

import { Api, apis, once } from "./api.js";
import { follow, QUERY, type Change, type FollowOptions } from "./follow.js";
import type { Handler } from "./handler.js";
import { LiveRows, type LiveOptions } from "./live.js";
import type { Credentials } from "./login.js";
import {
  AS_USER,
  checked,
  checkNoOptions,
  either,
  FILES,
  FLAG,
  FUNCTION,
  NUMBER,
  OBJECT,
  RECORD,
  SIGNAL,
  TEXT,
  USER,
  VECTORS,
} from "./options.js";
import { variable } from "./platform.js";
import { qualified, statement, type Params, type Result } from "./sql.js";
import { transact, type Transaction } from "./transaction.js";
import { Transport } from "./transport.js";
import { strictJson, type FileCell, type Row, type Vectors } from "./values.js";
import { wakeHandler, type WakeHandler, type WakeOptions } from "./wake.js";
import { Worker, type WorkerOptions } from "./worker.js";

/** A client's settings. Credentials default to DUET_TOKEN, or DUET_USER and DUET_PASSWORD. */
export interface ClientOptions extends Credentials {
  /** The namespace of unqualified names. */
  namespace?: string;
  /** The deadline of a statement. Default: 30. */
  timeoutSeconds?: number;
  /** The time after a request's first failure in which it is repeated. Default: 30. */
  retrySeconds?: number;
  /** With `"numbers"`, a VECTOR arrives as an array of numbers. Default: `"strings"`. */
  vectors?: Vectors;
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

export interface SignalOptions {
  /**
   * The user who owns or wrote the messages. Without it, the role `user` reaches its own messages,
   * and higher roles reach those without an owner.
   */
  user?: string;
}

/** A job that is unfinished or has failed. */
export interface JobStatus {
  group: string;
  partition: number;
  offset: number;
  /** A job is also `queued` between attempts. It has `failed` once its group has given it up. */
  state: "queued" | "running" | "waiting" | "failed";
  /** The primary key of the message's row, as plain JSON, if the caller can see such a row. */
  rowKey: Row | null;
}

/** A message key. A number stands for its text. */
type Key = string | number | bigint;

const TIMES = { timeoutSeconds: NUMBER, retrySeconds: NUMBER };
const CLIENT = {
  user: TEXT,
  password: TEXT,
  token: either(TEXT, FUNCTION),
  onTokenRefused: FUNCTION,
  refreshToken: TEXT,
  namespace: TEXT,
  ...TIMES,
  vectors: VECTORS,
};
const BATCH = { idempotencyKey: TEXT, timeoutSeconds: NUMBER, signal: SIGNAL };
const REQUEST = { body: OBJECT, headers: RECORD, anonymous: FLAG, ...TIMES, signal: SIGNAL };

function urls(url: string | readonly string[]): string[] {
  const all = typeof url === "string" ? url.split(",") : Array.from(url);
  if (all.length === 0 || !all.every((each) => /^\s*https?:\/\/./.test(each))) {
    throw new TypeError("the first argument must have URLs such as http://127.0.0.1:8080");
  }
  return all.map((each) => each.trim().replace(/\/+$/, ""));
}

function credentials({ user, password, token, ...rest }: Credentials): Credentials {
  const { refreshToken, onTokenRefused } = rest;
  if (!(user || password || token || refreshToken)) token = variable("DUET_TOKEN");
  if (token || refreshToken) return { token, refreshToken, onTokenRefused };
  user ??= variable("DUET_USER");
  password ??= variable("DUET_PASSWORD");
  if (user && password) return { user, password, onTokenRefused };
  throw new TypeError(
    "no credentials: pass user and password, or token, " +
      "or set DUET_USER and DUET_PASSWORD, or DUET_TOKEN",
  );
}

/** A client of a cluster. */
export class Client {
  readonly #api: Api;
  readonly #retrySeconds: number;
  /** The results of `login`. Each token that the password gets belongs to another login. */
  readonly #refreshTokens = new Set<string>();

  /** `url` names any nodes, by default DUET_URL. */
  constructor(url?: string | readonly string[], options: ClientOptions = {}) {
    const settings = checked(options, CLIENT);
    const { timeoutSeconds = 30, retrySeconds = 30, namespace, vectors = "strings" } = settings;
    const nodes = urls(url ?? variable("DUET_URL") ?? "http://127.0.0.1:8080");
    const transport = new Transport(nodes, credentials(settings), { timeoutSeconds, retrySeconds });
    this.#api = new Api(transport, { namespace, vectors });
    apis.set(this, this.#api);
    this.#retrySeconds = retrySeconds;
  }

  /** Logs in now instead of with the first request. Returns a `refreshToken`, if there is one. */
  async login(): Promise<string | undefined> {
    await this.#call();
    const { refreshToken } = this.#api.transport.login;
    if (refreshToken) this.#refreshTokens.add(refreshToken);
    return refreshToken;
  }

  /**
   * Ends this client's login on all nodes, and forgets the password. An API key and the token of
   * an identity provider stay valid.
   */
  async logout(): Promise<void> {
    const [path, { login }] = ["/v1/api/auth/logout", this.#api.transport];
    if (login.hasGivenToken) await this.request(path, { body: {} });
    else await login.forgetPassword();
    if (login.refreshToken) this.#refreshTokens.add(login.refreshToken);
    for (const token of this.#refreshTokens) {
      const headers = { Authorization: `Bearer ${token}` };
      await this.request(path, { body: {}, headers, anonymous: true });
    }
  }

  /** Makes the next call ask for a token. If that is another user's, open subscriptions end. */
  forgetToken(): void {
    this.#api.transport.login.forget();
  }

  /**
   * Runs a statement with the values of `$1`, `$2` and so on. A write takes effect once. Without
   * parameters, `sql` can have several statements. The result is that of the last.
   */
  async sql<R = Row>(sql: string, params?: Params, options: SqlOptions = {}): Promise<Result<R>> {
    const kinds = { files: FILES, asUser: AS_USER, ...BATCH };
    const { files, asUser, idempotencyKey, timeoutSeconds, signal } = checked(options, kinds);
    const body = statement(sql, params, asUser);
    const request = { headers: once(idempotencyKey), timeoutSeconds };
    const api = await this.#call(signal);
    const running = files ? api.upload(body, files, request) : api.sql(body, request);
    return api.result((await running).at(-1));
  }

  /** Commits statements together in one request. */
  async batch(
    statements: readonly (readonly [sql: string, params?: Params])[],
    settings: Omit<SqlOptions, "files" | "asUser"> = {},
  ): Promise<Result[]> {
    const { idempotencyKey, timeoutSeconds, signal } = checked(settings, BATCH);
    if (statements.length === 0) return [];
    const body = statements.map(([sql, params, ...none]) => {
      checkNoOptions(none);
      return statement(sql, params);
    });
    const api = await this.#call(signal);
    const results = await api.sql(body, { timeoutSeconds, headers: once(idempotencyKey) });
    const receipt = results.at(-1)?.receipt;
    return results.map((each) => api.result<Row>({ receipt, ...each }));
  }

  /**
   * Runs `work` in a transaction, which commits unless it throws. After a conflict or a change of
   * leader, `work` runs again.
   */
  async transaction<T>(
    work: (transaction: Transaction) => Promise<T>,
    ...none: never[]
  ): Promise<T> {
    checkNoOptions(none);
    return transact(await this.#call(), work, this.#retrySeconds);
  }

  /** Returns the content of a file in a row of this table. */
  async download(
    table: string,
    file: FileCell,
    options: Pick<SqlOptions, "asUser" | "signal"> = {},
  ): Promise<Blob> {
    const { asUser, signal } = checked(options, { asUser: AS_USER, signal: SIGNAL });
    return (await this.#call(signal)).download(table, file, asUser);
  }

  /** Returns a URL, as for `<img>`, that downloads only this file for at most five minutes. */
  async fileUrl(
    table: string,
    file: FileCell,
    options: Pick<SqlOptions, "asUser" | "signal"> = {},
  ): Promise<string> {
    const { asUser, signal } = checked(options, { asUser: AS_USER, signal: SIGNAL });
    return (await this.#call(signal)).fileUrl(table, file, asUser);
  }

  /** Calls any route of docs/http.md with this client's token and retries. Returns its JSON. */
  async request<T>(path: string, settings: RequestOptions = {}): Promise<T> {
    const { anonymous, ...options } = checked(settings, REQUEST);
    // Any other text could change the host to which the token is sent.
    if (!path.startsWith("/")) throw new TypeError("the path must begin with a slash");
    const headers = { ...(options.body && once()), ...options.headers };
    const api = anonymous ? this.#api.traced() : await this.#call(options.signal);
    return api.json<T>({ ...options, path, headers, isLogin: anonymous });
  }

  /** Yields the rows of a table and then every change. It resumes by itself. */
  async *follow<R = Row>(table: string, options: FollowOptions = {}): AsyncGenerator<Change<R>> {
    yield* follow<R>(this.#api, table, checked(options, { ...QUERY, after: TEXT, signal: SIGNAL }));
  }

  /** Returns a copy of the rows of a table, which stays up to date. */
  live<R = Row>(table: string, options: LiveOptions = {}): LiveRows<R> {
    return new LiveRows(this.#api, table, checked(options, { ...QUERY, whileHidden: FLAG }));
  }

  /** Returns a worker that calls `handler` for each message once it runs. */
  worker<R = Row>(
    topic: string,
    group: string,
    handler: Handler<R>,
    options: WorkerOptions = {},
  ): Worker<R> {
    return new Worker(this.#api, this.#api.name(topic), group, handler, options);
  }

  /** Returns the HTTP handler for a group's `wake_url`. Each wake-up runs the ready jobs. */
  wakeHandler<R = Row>(
    topic: string,
    group: string,
    handler: Handler<R>,
    options: WakeOptions,
  ): WakeHandler {
    return wakeHandler(this.#api, this.#api.name(topic), group, handler, options);
  }

  /**
   * Sends a signal to the oldest unfinished message of a key in each group, whose job gets `value`
   * from `waitFor`. Returns the number of messages reached. If that is 0, nothing is stored.
   */
  async signal(
    topic: string,
    key: Key,
    name: string,
    value?: unknown,
    options: SignalOptions = {},
  ): Promise<number> {
    if (typeof name !== "string") throw new TypeError("the name of a signal must be a string");
    const params = [name, strictJson(value, `the value of the signal "${name}"`)];
    const [row] = await this.#forKey("SIGNAL", topic, key, options, " NAME $2 VALUE $3", params);
    return Number(row?.messages);
  }

  /** Ends the unfinished messages of a key, and tells their running jobs. Returns their number. */
  async cancel(topic: string, key: Key, options: SignalOptions = {}): Promise<number> {
    return Number((await this.#forKey("CANCEL", topic, key, options))[0]?.messages);
  }

  /** Returns the unfinished and the failed jobs of a key, among those that a signal can reach. */
  async jobs(topic: string, key: Key, options: SignalOptions = {}): Promise<JobStatus[]> {
    return (await this.#forKey("SHOW JOBS", topic, key, options)).map((row) => ({
      group: row.group as string,
      partition: Number(row.partition_id),
      offset: Number(row.offset),
      state: row.state as JobStatus["state"],
      rowKey: row.row_key as Row | null,
    }));
  }

  async #forKey(
    verb: string,
    topic: string,
    key: Key,
    options: SignalOptions,
    rest = "",
    further: Params = [],
  ): Promise<Row[]> {
    const { user } = checked(options, { user: USER });
    if (typeof key !== "string" && typeof key !== "bigint" && !Number.isFinite(key)) {
      throw new TypeError("the key must be a string or a number");
    }
    const params = [String(key), ...further];
    if (user !== undefined) rest += ` FOR USER $${params.push(user)}`;
    const sql = `${verb} ${qualified(this.#api.name(topic))} KEY $1${rest}`;
    return (await this.sql(sql, params)).rows;
  }

  /** Returns the routes for one call of the program, whose requests all have the same user. */
  async #call(signal?: AbortSignal): Promise<Api> {
    const api = this.#api.traced();
    return api.with({ signal, user: await api.transport.userOfCall({ signal }) });
  }
}
