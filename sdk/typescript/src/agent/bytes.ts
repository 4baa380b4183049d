// Tells from its bytes what a file is. The type that a browser declares follows only from its name.

import { tried } from "../failure.js";

/** The files that a model gets as they are, with their first bytes. */
export const MEDIA: Record<string, RegExp> = {
  "image/png": /^\x89PNG/,
  "image/jpeg": /^\xff\xd8\xff/,
  "image/gif": /^GIF8[79]a/,
  "image/webp": /^RIFF.{4}WEBP/s,
  "application/pdf": /^%PDF-/,
};
/** A file with a larger share of control characters is no text, unless its type says so. */
const CONTROLS_MAX_SHARE = 0.02;
/** Tabs, the ends of lines and pages, and the escape of a terminal's colours. */
const USUAL_CONTROLS = "\t\n\v\f\r\x1b";

export function mediaTypeOf(bytes: Uint8Array): string | undefined {
  const start = String.fromCharCode(...bytes.subarray(0, 12));
  return Object.entries(MEDIA).find(([, magic]) => magic.test(start))?.[0];
}

/** Returns the text of a file in UTF-8, UTF-16 or Windows-1252, or undefined if it is no text. */
export function decodedText(bytes: Uint8Array, declared: string): string | undefined {
  const decode = (encoding: string, fatal = false): string | undefined =>
    tried(() => new TextDecoder(encoding, { fatal }).decode(bytes));
  const wide = utf16Of(bytes);
  const text = wide ? decode(wide) : (decode("utf-8", true) ?? decode(narrowOf(bytes)));
  if (text === undefined) return undefined;
  if (declared.startsWith("text/") && !text.includes("\0")) return text;
  const controls = [...text].filter((it) => it < " " && !USUAL_CONTROLS.includes(it)).length;
  return controls > text.length * CONTROLS_MAX_SHARE ? undefined : text.replaceAll("\0", "");
}

/** Without a byte order mark, the zeros of spaces and Latin letters show the order. */
function utf16Of(bytes: Uint8Array): string | undefined {
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return "utf-16le";
  if (bytes[0] === 0xfe && bytes[1] === 0xff) return "utf-16be";
  const zeros = (rest: number): number => bytes.filter((it, at) => !it && at % 2 === rest).length;
  const [even, odd] = [zeros(0), zeros(1)];
  const isOneSided = Math.abs(odd - even) > Math.max(bytes.length / 20, 4 * Math.min(odd, even), 1);
  if (isOneSided && bytes.length % 2 === 0) return odd > even ? "utf-16le" : "utf-16be";
}

/** Tells UTF-8 with a few broken characters from the encoding of Windows. */
function narrowOf(bytes: Uint8Array): string {
  const others = new TextDecoder().decode(bytes).match(/\P{ASCII}/gu) ?? [];
  const broken = others.filter((it) => it === "\ufffd").length;
  return broken * 2 <= others.length ? "utf-8" : "windows-1252";
}
