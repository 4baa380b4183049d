// Builds the bounded history of a question. A user wrote the questions, so they are untrusted.

import { base64 } from "../chat/files.js";
import { isQuestion, type MessageRow } from "../chat/table.js";
import { NO_TEXT, toMessage } from "../chat/turns.js";
import { NotFound } from "../errors.js";
import { tried } from "../failure.js";
import type { Job } from "../job.js";
import { EMPTY, isRecord, type ChatMessage, type Part } from "../parts.js";
import { qualified } from "../sql.js";
import { repaired } from "../values.js";
import type { Options } from "./options.js";

/** The rest of a longer question is replaced by a note. */
const QUESTION_MAX_CHARACTERS = 100_000;
/** The same for an earlier question that has failed. */
const FAILED_MAX_CHARACTERS = 500;
/** A file beyond these limits is replaced by a note. The last two apply to a whole history. */
const TEXT_MAX_BYTES = 100_000;
const MEDIA_MAX_BYTES = 5_000_000;
const FILES_MAX = 16;
const FILES_MAX_BYTES = 10_000_000;
const NAME_MAX_CHARACTERS = 200;
const TEXT = /^(text\/|application\/([\w.-]+\+)?json$)/;
const MEDIA = /^(image\/(png|jpeg|gif|webp)|application\/pdf)$/;

interface Attached {
  name: unknown;
  type: string;
  size: number;
  read: () => Promise<Uint8Array | undefined>;
}

/** The files that a history can still have, and the characters of each question. */
interface Budget {
  files: number;
  bytes: number;
  characters: number;
}

/** Returns the latest earlier messages of the chat, and then the question. */
export async function history(
  job: Job<MessageRow>,
  { tables, historyMessages, historyCharacters }: Options,
): Promise<ChatMessage[]> {
  const table = tables.messages;
  const { rows } = await job.query<MessageRow>(
    `SELECT * FROM ${qualified(table)} WHERE chat_id = $1 AND coalesce(reply_to, id) < $2
     ORDER BY coalesce(reply_to, id) DESC, reply_to DESC NULLS LAST LIMIT ${historyMessages}`,
    [job.row.chat_id, job.row.id],
    { asUser: job.user ?? job.writer ?? false },
  );
  const budget = { files: FILES_MAX, bytes: FILES_MAX_BYTES, characters: QUESTION_MAX_CHARACTERS };
  const messages = [await question(job.row, filesOf(job, table, job.row), budget)];
  // A text or a file that the provider has refused must not fail all later questions too.
  const failed = new Set(rows.filter(({ error }) => error).map(({ reply_to }) => reply_to));
  let characters = 0;
  for (const row of rows) {
    const own = failed.has(row.id)
      ? { files: 0, bytes: 0, characters: FAILED_MAX_CHARACTERS }
      : budget;
    const message = isQuestion(row)
      ? await question(row, filesOf(job, table, row), own)
      : answer(row);
    characters += JSON.stringify(message.parts.filter(({ type }) => type !== "file")).length;
    if (characters > historyCharacters) break;
    if (message.parts.length > 0) messages.unshift(message);
  }
  // Some providers demand that the user begins.
  if (messages[0]?.role !== "user") messages.unshift({ ...EMPTY, role: "user", parts: [NO_TEXT] });
  return messages;
}

/** Returns an earlier answer without its files. Its job is over, whatever its row says. */
function answer(row: MessageRow): ChatMessage {
  const { parts } = toMessage({ ...row, stopped: true });
  return { ...EMPTY, parts: parts.filter(({ type }) => !/file$|^steering/.test(type)) };
}

async function question(row: MessageRow, files: Attached[], budget: Budget): Promise<ChatMessage> {
  const body = row.body ?? "";
  const parts = body.trim() ? [text(body.slice(0, budget.characters))] : [];
  if (body.length > budget.characters) parts.push(text("(The rest is too long to read.)"));
  for (const file of files.slice(0, FILES_MAX)) parts.push(await partOf(file, budget));
  if (files.length > FILES_MAX) parts.push(text("(You cannot read the further files.)"));
  return { id: row.id, role: "user", parts: parts.length > 0 ? parts : [NO_TEXT] };
}

function filesOf(job: Job<MessageRow>, table: string, row: MessageRow): Attached[] {
  const { attachment: cell, ui_message: message } = row;
  const inline = (Array.isArray(message?.parts) ? message.parts.filter(isRecord) : [])
    .filter(({ type, url }) => type === "file" && typeof url === "string")
    .filter(({ url }) => !(url as string).startsWith("duet-file:"))
    .slice(0, FILES_MAX + 1)
    .map(inlineFile);
  if (!cell) return inline;
  const read: Attached["read"] = async () => {
    try {
      return new Uint8Array(await (await job.download(cell, table)).arrayBuffer());
    } catch (error) {
      // The user may have deleted the message since.
      if (!(error instanceof NotFound)) throw error;
    }
  };
  return [{ name: cell.name, type: cell.mime, size: cell.size, read }, ...inline];
}

/** Decodes a `data:` URL. Any other URL gives a file without content. */
function inlineFile({ url, filename: name, mediaType }: Part): Attached {
  const [, header = "", data = ""] = /^data:([^,]*),(.*)$/s.exec(url as string) ?? [];
  const bytes = tried(() =>
    header.endsWith(";base64")
      ? Uint8Array.from(atob(data), (character) => character.charCodeAt(0))
      : new TextEncoder().encode(decodeURIComponent(data)),
  );
  const type = typeof mediaType === "string" ? mediaType : header;
  return { name, type, size: bytes?.length ?? 0, read: () => Promise.resolve(bytes) };
}

async function partOf({ name, type, size, read }: Attached, budget: Budget): Promise<Part> {
  const filename = typeof name === "string" ? repaired(name.slice(0, NAME_MAX_CHARACTERS)) : "file";
  const mediaType = type.replace(/;.*/s, "").trim().toLowerCase();
  const most = TEXT.test(mediaType) ? TEXT_MAX_BYTES : MEDIA.test(mediaType) ? MEDIA_MAX_BYTES : 0;
  const fits = budget.files > 0 && size > 0 && size <= Math.min(most, budget.bytes);
  const bytes = fits && (await read());
  if (!bytes) return text(`(The file ${filename} is attached, but you cannot read it.)`);
  budget.files -= 1;
  budget.bytes -= size;
  if (TEXT.test(mediaType)) return text(`${filename}:\n${new TextDecoder().decode(bytes)}`);
  return { type: "file", mediaType, filename, url: `data:${mediaType};base64,${base64(bytes)}` };
}

function text(content: string): Part {
  return { type: "text", text: repaired(content) };
}
