// Reads the messages before a question, with the rights of the user who has asked.

import type { ModelMessage } from "ai";

import { isQuestion, type MessageRow } from "../chat/rows.js";
import type { Job } from "../job.js";
import { qualified } from "../sql.js";
import { earlierAnswer } from "./messages.js";
import type { Context } from "./options.js";
import { Questions } from "./questions.js";

/** The id of the exchange to which a row belongs. */
export const EXCHANGE = "coalesce(reply_to, id)";

export interface History {
  question: ModelMessage;
  /** The messages of each earlier row, the oldest first. */
  rows: ModelMessage[][];
  /** The summary of the rows before those. */
  summary?: string;
}

/** Returns the options for the user who has asked. The job refuses them if there is none. */
export function askerOf(job: Job<MessageRow>): { asUser: string | undefined } {
  return { asUser: job.user ?? job.writer };
}

/** Returns the latest rows before the question, the oldest first. `where` can use `$3` and more. */
export async function earlierRows<R = MessageRow>(
  { job, options }: Context,
  limit: number,
  { columns = "*", where = "", params = [] as string[] } = {},
): Promise<R[]> {
  const { rows } = await job.query<R>(
    `SELECT ${columns} FROM ${qualified(options.tables.messages)}
     WHERE chat_id = $1 AND ${EXCHANGE} < $2 ${where}
     ORDER BY ${EXCHANGE} DESC, reply_to DESC NULLS LAST LIMIT ${limit}`,
    [job.row.chat_id, job.row.id, ...params],
    askerOf(job),
  );
  return rows.toReversed();
}

export async function toHistory(context: Context, earlier: MessageRow[]): Promise<History> {
  const questions = new Questions(context.job, context.options.tables.messages);
  const question = await questions.read(context.job.row);
  const failed = new Set(earlier.filter(({ error }) => error).map(({ reply_to }) => reply_to));
  const rows: ModelMessage[][] = [];
  for (const row of earlier.toReversed()) {
    if (isQuestion(row)) rows.unshift([await questions.read(row, failed.has(row.id))]);
    else rows.unshift(await earlierAnswer(context, row));
  }
  return { question, rows };
}
