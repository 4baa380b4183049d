// Transactions that stay open between statements.

import type { Api } from "./api.js";
import { DuetError, WriteConflict } from "./errors.js";
import { AS_USER, checked } from "./options.js";
import { statement, type Params, type Result, type ResultBody } from "./sql.js";
import type { Row } from "./values.js";
import { backoff, now, pause } from "./waiting.js";

/** An open transaction. */
export interface Transaction {
  /** Runs a statement in the transaction, after those that were started earlier. */
  sql<R = Row>(sql: string, params?: Params, options?: { asUser?: string }): Promise<Result<R>>;
}

/** Sends a request in the transaction, after those that were started earlier. */
type Send = (request: (api: Api) => Promise<ResultBody[]>) => Promise<ResultBody[]>;

/** Runs `work` in a transaction, and again after conflicts for up to `retrySeconds`. */
export async function transact<T>(
  api: Api,
  work: (transaction: Transaction) => Promise<T>,
  retrySeconds: number,
): Promise<T> {
  const transaction = (send: Send): Transaction => ({
    async sql<R>(sql: string, params?: Params, options?: { asUser?: string }) {
      const body = statement(sql, params, checked(options ?? {}, { asUser: AS_USER }).asUser);
      return api.result<R>((await send((inside) => inside.sql(body))).at(-1));
    },
  });
  const giveUpAt = now() + retrySeconds;
  for (let failures = 0; ; failures += 1) {
    try {
      return await transactOnce(api, (send) => work(transaction(send)));
    } catch (error) {
      if (!(error instanceof WriteConflict) || error.maybeApplied || now() >= giveUpAt) throw error;
      await pause(backoff(failures));
    }
  }
}

/** Runs `work` in a transaction. Throws WriteConflict if it can run again. */
export async function transactOnce<T>(api: Api, work: (send: Send) => Promise<T>): Promise<T> {
  const begin = { path: "/v1/api/transactions", body: {} };
  const { transaction_id: id } = await api.json<{ transaction_id: string }>(begin);
  const headers = { "Duet-Transaction": id };
  let latest: Promise<unknown> = Promise.resolve();
  let isOpen = true;
  // A statement without a response may have run or not, so the transaction must not commit.
  const doubts: WriteConflict[] = [];

  const doubt = (cause: unknown): never => {
    if (!(cause instanceof DuetError && (cause.maybeApplied || cause.code === "NO_RESPONSE"))) {
      throw cause;
    }
    const message = `the transaction was rolled back, and can be repeated: ${cause.message}`;
    const conflict = new WriteConflict(message, "WRITE_CONFLICT", { retryable: true, cause });
    doubts.push(conflict);
    throw conflict;
  };
  const send: Send = (request) => {
    if (!isOpen) throw new Error("the transaction has ended");
    const inside = api.traced().with({ headers, repeat: "never" });
    const running = latest.then(() => request(inside)).catch(doubt);
    latest = running.catch(() => undefined);
    return running;
  };

  const ending = api.with({ headers, repeat: "unlessConflict" });
  let value: T;
  try {
    value = await work(send).finally(() => {
      isOpen = false;
      return latest;
    });
    if (doubts[0]) throw doubts[0];
  } catch (error) {
    // If this fails, the transaction expires.
    const options = { timeoutSeconds: 3, retrySeconds: 1, outlasts: false };
    await ending.sql({ sql: "ROLLBACK" }, options).catch(() => []);
    throw error;
  }
  const [commit] = await ending.sql({ sql: "COMMIT" });
  if (!commit?.rolled_back) return value;
  const message = "the transaction was rolled back, because one of its statements has failed";
  throw new DuetError(message, "ROLLED_BACK");
}
