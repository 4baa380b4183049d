// Reads a question with its files. A user wrote it, so it is untrusted.

import type { FilePart, ModelMessage, TextPart } from "ai";

import { base64 } from "../chat/files.js";
import type { MessageRow } from "../chat/rows.js";
import { NO_TEXT } from "../chat/turns.js";
import { NotFound } from "../errors.js";
import { tried } from "../failure.js";
import type { Job } from "../job.js";
import { isRecord, type Part } from "../parts.js";
import { decodedText, MEDIA, mediaTypeOf } from "./bytes.js";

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
/** A file that is too large for a text is downloaded only if it has such a type. */
const MAYBE_MEDIA = /^$|^image\/|pdf$|octet-stream$/;

interface Attached {
  name: unknown;
  type: string;
  size: number;
  read: () => Promise<Uint8Array | undefined>;
}

/** The questions of one history. Those that are read first get the room for files. */
export class Questions {
  #filesLeft = FILES_MAX;
  #bytesLeft = FILES_MAX_BYTES;
  /** This also counts the files that turn out to be unreadable. */
  #downloadsLeft = FILES_MAX;

  constructor(
    private readonly job: Job<MessageRow>,
    private readonly table: string,
  ) {}

  /** A question that has failed is cut, because the provider may have refused its text or files. */
  async read(row: MessageRow, hasFailed = false): Promise<ModelMessage> {
    const [body, files] = [row.body ?? "", this.#filesOf(row)];
    const most = hasFailed ? FAILED_MAX_CHARACTERS : QUESTION_MAX_CHARACTERS;
    const content: (TextPart | FilePart)[] = body.trim() ? [text(body.slice(0, most))] : [];
    if (body.length > most) content.push(text("(The rest is too long to read.)"));
    for (const file of files.slice(0, FILES_MAX)) {
      const { name } = file;
      const shown =
        typeof name === "string" ? name.slice(0, NAME_MAX_CHARACTERS).toWellFormed() : "file";
      content.push((!hasFailed && (await this.#partOf(file, shown))) || unreadable(shown));
    }
    if (files.length > FILES_MAX) content.push(text("(You cannot read the further files.)"));
    return { role: "user", content: content.length > 0 ? content : [text(NO_TEXT.text as string)] };
  }

  #filesOf({ attachment: cell, ui_message: message }: MessageRow): Attached[] {
    const inline = (Array.isArray(message?.parts) ? message.parts.filter(isRecord) : [])
      .filter(({ type, url }) => type === "file" && typeof url === "string")
      .filter(({ url }) => !(url as string).startsWith("duet-file:"))
      .slice(0, FILES_MAX + 1)
      .map(inlineFile);
    if (!cell) return inline;
    const read: Attached["read"] = async () => {
      if ((this.#downloadsLeft -= 1) < 0) return undefined;
      try {
        return new Uint8Array(await (await this.job.download(cell, this.table)).arrayBuffer());
      } catch (error) {
        // The user may have deleted the message since.
        if (!(error instanceof NotFound)) throw error;
      }
    };
    return [{ name: cell.name, type: cell.mime, size: cell.size, read }, ...inline];
  }

  async #partOf(file: Attached, filename: string): Promise<TextPart | FilePart | undefined> {
    const declared = file.type.replace(/;.*/s, "").trim().toLowerCase();
    const most = MAYBE_MEDIA.test(declared) ? MEDIA_MAX_BYTES : TEXT_MAX_BYTES;
    const fits =
      this.#filesLeft > 0 && file.size > 0 && file.size <= Math.min(most, this.#bytesLeft);
    const bytes = fits && (await file.read());
    const part = bytes ? contentOf(bytes, declared, filename) : undefined;
    if (part)
      [this.#filesLeft, this.#bytesLeft] = [this.#filesLeft - 1, this.#bytesLeft - file.size];
    return part;
  }
}

export function unreadable(filename = "file"): TextPart {
  return text(`(The file ${filename} is attached, but you cannot read it.)`);
}

function contentOf(
  bytes: Uint8Array,
  declared: string,
  filename: string,
): TextPart | FilePart | undefined {
  const found = mediaTypeOf(bytes);
  const content = found || bytes.length > TEXT_MAX_BYTES ? undefined : decodedText(bytes, declared);
  if (content !== undefined) return text(`${filename}:\n${content}`);
  const mediaType = found ?? declared;
  if (Object.hasOwn(MEDIA, mediaType)) {
    return { type: "file", mediaType, filename, data: base64(bytes) };
  }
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

function text(content: string): TextPart {
  return { type: "text", text: content.toWellFormed() };
}
