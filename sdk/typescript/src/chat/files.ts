// Loads small attachments as `data:` URLs. A ticket would expire, and reach the model's provider.

import type { FileCell } from "../values.js";
import type { MessageRow } from "./rows.js";
import type { ChatTable } from "./table.js";

/** The limits of one history. A file beyond any of them gets no URL. */
const FILE_MAX_BYTES = 2 ** 20;
const TOTAL_MAX_BYTES = 4 * 2 ** 20;
const FILES_MAX = 32;
const DOWNLOADS_MAX_SECONDS = 10;
/** The number of arguments of a call is limited. */
const SLICE_BYTES = 8192;

/**
 * Returns the URLs of the attachments by their rows. Later rows have priority. `known` is an
 * earlier result, whose files are not loaded again.
 */
export async function dataUrls(
  { client, name }: ChatTable,
  rows: MessageRow[],
  known: ReadonlyMap<MessageRow, string> = new Map(),
): Promise<Map<MessageRow, string>> {
  const chosen: [MessageRow, FileCell][] = [];
  let bytesLeft = TOTAL_MAX_BYTES;
  for (const row of [...rows].reverse()) {
    const file = row.attachment;
    if (!file || file.size > Math.min(FILE_MAX_BYTES, bytesLeft)) continue;
    bytesLeft -= file.size;
    if (chosen.push([row, file]) === FILES_MAX) break;
  }
  const urls = new Map<MessageRow, string>();
  const downloads = chosen.map(async ([row, file]) => {
    for (const [{ id, attachment }, url] of known) {
      if (id === row.id && attachment?.sha256 === file.sha256) return urls.set(row, url);
    }
    const signal = AbortSignal.timeout(DOWNLOADS_MAX_SECONDS * 1000);
    const content = await (await client.download(name, file, { signal })).arrayBuffer();
    // A comma would end the header of the URL.
    urls.set(row, `data:${file.mime.split(/[,#]/)[0]};base64,${base64(new Uint8Array(content))}`);
  });
  // A chat must also load if a file is unavailable, or has just been deleted.
  await Promise.allSettled(downloads);
  return urls;
}

export function base64(bytes: Uint8Array): string {
  let text = "";
  for (let at = 0; at < bytes.length; at += SLICE_BYTES) {
    text += String.fromCharCode(...bytes.subarray(at, at + SLICE_BYTES));
  }
  return btoa(text);
}
