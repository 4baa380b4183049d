// Converts between rows and the messages of `useChat`.

import type { UIMessage } from "ai";

import type { FileCell } from "../values.js";
import type { ChatTable, MessageRow } from "./table.js";

const ANSWER = "-answer";
/** The number of messages before a question in which missing text is looked for. */
const COMPLETED_MESSAGES = 20;

/** The id is the same in every replay, so that `useChat` replaces the message. */
export function answerId(question: string): string {
  return question + ANSWER;
}

export function message(id: string, role: UIMessage["role"], row: MessageRow): UIMessage {
  const { body: text, attachment, error } = row;
  const parts: UIMessage["parts"] = [{ type: "text", text }];
  if (attachment) {
    const { mime: mediaType, name: filename } = attachment;
    parts.push({ type: "file", mediaType, filename, url: urlOf(attachment) });
  }
  return { id, role, parts, metadata: { attachment, error } };
}

/** A download needs a token, so this URL only names the file. */
function urlOf(file: FileCell): string {
  return `duet-file:${file.sha256}`;
}

/** Returns the file of a question: a new one, or `stored` if the question still names that. */
export async function fileOf(
  { parts, metadata }: UIMessage,
  stored: FileCell | null,
): Promise<File | FileCell | null> {
  const [file, another] = parts.filter((part) => part.type === "file");
  if (!file) {
    const named = (metadata as { attachment?: FileCell | null } | undefined)?.attachment;
    return named?.sha256 === stored?.sha256 ? stored : null;
  }
  if (!another && stored && file.url === urlOf(stored)) return stored;
  if (another || !/^(data|blob):/.test(file.url)) {
    throw new TypeError("a message can have one file: its stored one, or a data: or blob: URL");
  }
  const content = await (await fetch(file.url)).blob();
  return new File([content], file.filename ?? "attachment", { type: file.mediaType });
}

/**
 * Puts the stored answers in the place of those that a disconnect has cut off, before the last
 * question. A stream can write only one message, so this changes the chat's own list, which
 * `useChat` shows with the next chunk.
 */
export async function completeAnswers(
  messages: UIMessage[],
  table: ChatTable,
  rowIds: ReadonlyMap<string, string>,
): Promise<void> {
  const end = messages.findLastIndex(({ role }) => role === "user");
  const start = Math.max(0, end - COMPLETED_MESSAGES);
  const gaps = messages.slice(start, end).flatMap((asked, at) => {
    const next = messages[start + at + 1];
    if (asked.role !== "user" || !next) return [];
    if (next.role === "user") return [{ asked, question: rowIds.get(asked.id) ?? asked.id }];
    if (!next.id.endsWith(ANSWER) || isWhole(next)) return [];
    return [{ asked, question: next.id.slice(0, -ANSWER.length) }];
  });
  const answers = await table.answers(gaps.map(({ question }) => question));
  for (const { asked, question } of gaps) {
    const [row, at] = [answers.get(question), messages.indexOf(asked) + 1];
    if (!row || at === 0) continue;
    const [whole, next] = [message(answerId(question), "assistant", row), messages[at]];
    if (next?.id === whole.id) {
      // Later copies of the list share the old object, and a memoised component needs a new one.
      next.parts = whole.parts;
      messages[at] = { ...next, metadata: next.metadata ?? whole.metadata };
    } else {
      messages.splice(at, 0, whole);
    }
  }
}

function isWhole({ parts }: UIMessage): boolean {
  return parts.length > 0 && !parts.some((part) => "state" in part && part.state === "streaming");
}
