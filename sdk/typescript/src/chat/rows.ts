// What the stored rows of a chat say about its questions and answers.

import { approvals, EMPTY, isRunning, type Approval, type ChatMessage } from "../parts.js";
import type { FileCell } from "../values.js";

export interface MessageRow {
  id: string;
  chat_id: string;
  author?: string | null;
  body: string;
  reply_to: string | null;
  attachment: FileCell | null;
  stopped?: boolean;
  error: string | null;
  /** The whole message. A table need not have this column. */
  ui_message?: ChatMessage | null;
}

/** Returns the approvals for which the job of an answer waits. */
export function awaited(answer: MessageRow): Approval[] {
  return answer.error || answer.stopped ? [] : approvals(answer.ui_message, "approval-requested");
}

export function isFinal(answer: MessageRow | undefined): boolean {
  if (!answer) return false;
  if (answer.error || answer.stopped) return true;
  return !answer.ui_message?.unfinished && awaited(answer).length === 0;
}

/** Returns true if an answer can only be completed by a job that this user would see. */
export function needsOwnJob(answer: MessageRow | undefined): boolean {
  return Boolean(answer?.ui_message?.unfinished) && !answer?.ui_message?.shared;
}

/**
 * Returns true if an answer waits for an approval in another user's job, whose loop is not one of
 * the agents. That loop may run its tool although the question is marked as stopped.
 */
export function needsCancel(answer: MessageRow | undefined, user: string | undefined): boolean {
  const { unfinished, askedBy = user } = answer?.ui_message ?? {};
  return answer !== undefined && awaited(answer).length > 0 && !unfinished && askedBy !== user;
}

/** Returns true if the job of an answer that is not final is at a call of a tool. */
export function runsTool(answer: MessageRow | undefined): boolean {
  const message = answer?.ui_message;
  if (!message?.unfinished) return false;
  return message.parts.some((part) => isRunning(part) && !part.providerExecuted);
}

/** Returns true if an answer goes on without a response of the user. */
export function isGrowing(answer: MessageRow | undefined): boolean {
  return !answer || (!isFinal(answer) && (awaited(answer).length === 0 || runsTool(answer)));
}

/** Returns false for an answer, and for a message that the agent has begun. */
export function isQuestion({ reply_to, author }: MessageRow): boolean {
  return reply_to === null && author !== "agent" && author !== "assistant";
}

/** Returns true if an answer that is not final shows that other users share its chat. */
export function showsSharing(answers: ReadonlyMap<string, MessageRow>): boolean {
  return [...answers.values()].some((row) => row.ui_message?.shared === true && !isFinal(row));
}

/** The open answers that had no job while another job of their chat had its turn. */
export const overtaken = new WeakSet<MessageRow>();

/**
 * Returns the questions that can still have jobs, in the order in which those run. After a redrive,
 * the first can be older than the last answer.
 */
export function pending(
  rows: MessageRow[],
  answers: ReadonlyMap<string, MessageRow>,
): MessageRow[] {
  const questions = rows.filter(isQuestion);
  const begun = questions.findLastIndex(({ id }) => answers.has(id));
  const isOpen = ({ id, stopped }: MessageRow): boolean => !stopped && !isFinal(answers.get(id));
  const current = questions.findLast((question) => {
    const answer = answers.get(question.id);
    return answer && isOpen(question) && !overtaken.has(answer);
  });
  return [current ?? [], questions.slice(begun + 1).filter(isOpen)].flat();
}

/** The answers whose errors come from their jobs, and are not stored. A redrive takes them back. */
const derived = new WeakSet<MessageRow>();

export function isDerived(answer: MessageRow | undefined): boolean {
  return answer !== undefined && derived.has(answer);
}

/** Returns an answer with the error of its job. */
export function failedAnswer(
  question: string,
  answer: MessageRow | undefined,
  error: string,
): MessageRow {
  const empty = { id: "", chat_id: "", body: "", attachment: null, ui_message: EMPTY };
  const row = { ...empty, ...answer, reply_to: question, error };
  derived.add(row);
  return row;
}

/** Of several answers to a question the last one counts, but an error never hides an answer. */
export function byQuestion(rows: MessageRow[]): Map<string, MessageRow> {
  const answers = new Map<string, MessageRow>();
  for (const row of rows) {
    if (row.reply_to === null) continue;
    const earlier = answers.get(row.reply_to);
    if (!earlier || earlier.error || !row.error) answers.set(row.reply_to, row);
  }
  return answers;
}
