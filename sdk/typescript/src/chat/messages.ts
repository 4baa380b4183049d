// Converts between rows and the messages of `useChat`.

import type { UIMessage } from "ai";

import { tried } from "../failure.js";
import {
  abandoned,
  defined,
  ended,
  isRecord,
  textOf,
  type ChatMessage,
  type Part,
} from "../parts.js";
import { json, type FileCell } from "../values.js";
import { isFinal, isQuestion, type MessageRow } from "./rows.js";
import type { ChatTable, Question } from "./table.js";

const ANSWER = "-answer";
/** Marks the place of the attachment in `ui_message`. */
const FILE = "duet-file:";
/** The number of messages before a question in which missing parts are looked for. */
const COMPLETED_MESSAGES = 20;
/** A larger `body` of a request, as JSON, is not stored. */
const BODY_MAX_BYTES = 64 * 1024;

/** The id is the same in every replay, so that `useChat` replaces the message. */
export function answerId(question: string): string {
  return question + ANSWER;
}

/** Returns the question of an answer, or undefined for another id. */
export function questionOf(id: string): string | undefined {
  return id.endsWith(ANSWER) ? id.slice(0, -ANSWER.length) : undefined;
}

/** Returns the message of a row as a page shows it. With a `url`, the attachment is a file part. */
export function messageWithFile(row: MessageRow, url?: string, question?: MessageRow): UIMessage {
  const { body: text, reply_to: answered, attachment, error, ui_message: whole } = row;
  const stored = Array.isArray(whole?.parts) ? whole : undefined;
  let parts: Part[] = stored?.parts.filter(isRecord) ?? [{ type: "text", text }];
  const at = parts.findIndex((part) => part.url === FILE);
  if (attachment && url) {
    const { mime: mediaType, name: filename } = attachment;
    const file = { type: "file", mediaType, filename, ...parts[at], url };
    parts = at < 0 ? [...parts, file] : parts.with(at, file);
  } else if (at >= 0) {
    // The AI SDK refuses a question without parts.
    parts = parts.length > 1 ? parts.toSpliced(at, 1) : [{ type: "text", text }];
  }
  let metadata = stored?.metadata ?? { attachment, error };
  if (isRecord(metadata)) {
    const columns = { attachment: attachment ?? undefined, error: error ?? undefined };
    metadata = { ...metadata, ...defined(columns) };
  }
  if (isQuestion(row)) return { id: row.id, role: "user", parts, metadata } as UIMessage;
  const id = answered === null ? row.id : answerId(answered);
  const answer = { id, role: "assistant", parts, metadata };
  const isOver = isFinal(row) || question?.stopped;
  return (isOver ? concluded(answer, row, question) : answer) as UIMessage;
}

/** Returns the answer to a question that was stopped before its job has begun. */
export function emptyAnswer(question: MessageRow): UIMessage {
  return { id: answerId(question.id), role: "assistant", parts: [], metadata: { stopped: true } };
}

/** Returns the message of a final or stopped answer, in which nothing is open any more. */
export function concluded(
  message: ChatMessage,
  row?: MessageRow,
  question?: MessageRow,
): ChatMessage {
  if (row?.error) return abandoned(message, false);
  if (isFinal(row) && !row?.stopped) return ended(message);
  const metadata = message.metadata ?? {};
  return abandoned(
    isRecord(metadata) ? { ...message, metadata: { ...metadata, stopped: true } } : message,
    Boolean(row?.ui_message?.unfinished ?? question?.ui_message?.unapproved),
  );
}

/** Returns the files that remain if each of `others` removes the last one with its URL. */
function without(files: Part[], others: Part[]): Part[] {
  return others.reduce((rest, { url }) => {
    const same = rest.findLastIndex((file) => file.url === url);
    return rest.filter((_, at) => at !== same);
  }, files);
}

/**
 * Returns the fields of a question for the `body` of its request, or else those of `kept`. No body
 * fails a request, because a page may pass one that its worker does not need.
 */
export function bodyFields(body: unknown, kept?: ChatMessage | null): Partial<ChatMessage> {
  if (body == null) return defined({ body: kept?.body, bodyError: kept?.bodyError });
  const text = tried(() => json(body));
  const { size } = new Blob([text ?? ""]);
  if (text && size <= BODY_MAX_BYTES) return { body };
  const problem = text ? `has ${size} bytes, more than ${BODY_MAX_BYTES}` : "is not JSON";
  const bodyError = `the body of the request ${problem}`;
  console.warn(`duetdb: ${bodyError}, so the worker does not get it`);
  return { bodyError };
}

/**
 * Returns the columns of a question. Its first own file becomes the attachment, which is that of
 * `earlier` if the question still names it. With `hasMessages`, further files stay in the message.
 * A missing part removes the attachment only if the page `hadPart`, and so has left it out.
 */
export async function toQuestion(
  asked: ChatMessage,
  earlier: MessageRow | undefined,
  { hasMessages, isUnchanged, hadPart }: Record<"hasMessages" | "isUnchanged" | "hadPart", boolean>,
): Promise<Question> {
  const { parts, metadata } = asked;
  const files = parts.filter(({ type }) => type === "file");
  const stored = earlier?.attachment ?? null;
  const named = (metadata as { attachment?: FileCell | null } | undefined)?.attachment;
  const isWanted = named === undefined ? !hadPart : named?.sha256 === stored?.sha256;
  const isKept = stored !== null && (isUnchanged || isWanted);
  // The attachment may have no part, and a further file must not take its place then.
  const candidates = earlier && isKept ? without(files, messageWithFile(earlier).parts) : files;
  const own = candidates.find(({ url }) => /^(data|blob):/.test(url as string));
  for (const { url } of files.filter((file) => file !== own)) {
    if (!hasMessages) {
      throw new TypeError(
        "without the column ui_message, a message can have one file: " +
          "its stored one, or a data: or blob: URL",
      );
    }
    if (/^(blob|duet-file):/.test(url as string)) {
      throw new TypeError(`only this page can load ${url as string}; pass a data: URL instead`);
    }
  }
  let file: Question["file"] = stored;
  if (!own) {
    if (!isKept) file = null;
  } else if (!stored || !isUnchanged) {
    const { url, filename = "attachment", mediaType: type } = own as Record<string, string>;
    file = new File([await (await fetch(url as string)).blob()], filename, { type });
  }
  const message = { ...asked, parts: parts.map((it) => (it === own ? { ...it, url: FILE } : it)) };
  return { body: textOf(asked), file, message: hasMessages ? message : undefined };
}

/**
 * Puts the stored answers in the place of unfinished ones, before the last question. A stream can
 * write only one message, so this changes the chat's own list, which `useChat` shows with the next
 * chunk. `partial` has the questions whose final answers the chat may lack. The answer to the
 * question `streamed` is left to its stream.
 */
export async function completeAnswers(
  messages: UIMessage[],
  table: ChatTable,
  rowIds: ReadonlyMap<string, string>,
  partial: Set<string>,
  streamed: string,
): Promise<void> {
  const end = messages.findLastIndex(({ role }) => role === "user");
  const start = Math.max(0, end - COMPLETED_MESSAGES);
  // Messages that the agent has begun can come between a question and its answer.
  const placeAfter = (asked: UIMessage): number => {
    const at = messages.findIndex(({ id }) => id === answerId(rowIds.get(asked.id) ?? asked.id));
    return at < 0 ? messages.indexOf(asked) + 1 : at;
  };
  const gaps = messages.slice(start, end).flatMap((asked) => {
    const next = messages[placeAfter(asked)];
    if (asked.role !== "user" || !next) return [];
    if (next.role === "user") return [{ asked, question: rowIds.get(asked.id) ?? asked.id }];
    const question = questionOf(next.id);
    if (question === undefined || (isWhole(next) && !partial.has(question))) return [];
    return [{ asked, question }];
  });
  const answers = await table.answers(gaps.map(({ question }) => question));
  const open = await table.findAll(
    gaps.map(({ question }) => question).filter((id) => !isFinal(answers.get(id))),
  );
  await table.addFailures(open, answers);
  for (const { asked, question } of gaps) {
    const row = answers.get(question);
    if (!row || question === streamed) continue;
    const stored = open.find(({ id }) => id === question);
    const whole = messageWithFile(row, undefined, stored);
    if (!messages.includes(asked)) continue;
    const at = placeAfter(asked);
    if (!stored) partial.delete(question);
    const next = messages[at];
    if (next?.id === whole.id) {
      // Later copies of the list share the old object, and a memoised component needs a new one.
      next.parts = whole.parts;
      next.metadata = row.ui_message ? whole.metadata : (next.metadata ?? whole.metadata);
      messages[at] = { ...next };
    } else {
      messages.splice(at, 0, whole);
    }
  }
}

function isWhole({ parts }: ChatMessage): boolean {
  const isOpen = ({ state }: Part): boolean => /streaming|approval|input/.test(String(state));
  return parts.length > 0 && !parts.some(isOpen);
}
