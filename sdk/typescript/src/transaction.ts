// Transactions that stay open between statements.

import type { Api } from "./api.js";
import { DuetError, WriteConflict } from "./errors.js";
import { checkNames } from "./options.js";
import { result, statement, type Params, type Result } from "./sql.js";
import type { Row } from "./values.js";
import { backoff, now, pause } from "./waiting.js";

/** An open transaction. */
export interface Transaction {
  /** Runs a statement in the transaction, after those that were started earlier. */
  sql<R = Row>(sql: string, params?: Params, options?: { asUser?: string }): Promise<Result<R>>;
}

/** Runs `work` in a transaction, and again after conflicts for up to `retrySeconds`. */
export async function transact<T>(
  api: Api,
  work: (transaction: Transaction) => Promise<T>,
  retrySeconds: number,
): Promise<T> {
  const giveUpAt = now() + retrySeconds;
  for (let failures = 0; ; failures += 1) {
    try {
      return await attempt(api, work);
    } catch (error) {
      if (!(error instanceof WriteConflict) || error.maybeApplied || now() >= giveUpAt) throw error;
      await pause(backoff(failures));
    }
  }
}

async function attempt<T>(api: Api, work: (transaction: Transaction) => Promise<T>): Promise<T> {
  const begin = { path: "/v1/api/transactions", body: {} };
  const { transaction_id: id } = await api.transport.json<{ transaction_id: string }>(begin);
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
  const transaction: Transaction = {
    async sql<R>(sql: string, params?: Params, options?: { asUser?: string }) {
      if (!isOpen) throw new Error("the transaction has ended");
      checkNames(options ?? {}, "asUser");
      const body = statement(sql, params, options?.asUser);
      const running = latest.then(() => api.sql(body, { headers, repeat: "never" })).catch(doubt);
      latest = running.catch(() => undefined);
      return result<R>((await running).at(-1));
    },
  };

  let value: T;
  try {
    value = await work(transaction).finally(() => {
      isOpen = false;
      return latest;
    });
    if (doubts[0]) throw doubts[0];
  } catch (error) {
    // If this fails, the transaction expires.
    const options = { headers, timeoutSeconds: 3, retrySeconds: 1 };
    await api.sql({ sql: "ROLLBACK" }, { ...options, repeat: "unlessConflict" }).catch(() => []);
    throw error;
  }
  const [commit] = await api.sql({ sql: "COMMIT" }, { headers, repeat: "unlessConflict" });
  if (commit?.message !== "ROLLBACK") return value;
  const message = "the transaction was rolled back, because one of its statements has failed";
  throw new DuetError(message, "ROLLED_BACK");
}
