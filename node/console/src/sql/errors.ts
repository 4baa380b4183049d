// Finds the place of an error in the editor's text.

import { PostgreSQL } from "@codemirror/lang-sql";
import type { DuetError } from "duetdb";

import type { Run } from "./statement";

/** Returns the name that does not exist. The server gives no position, so its first use is marked. */
function unknownName({ sqlstate, table, column, message }: DuetError): string | undefined {
  if (sqlstate === "42703") return column;
  if (sqlstate === "42P01") return table;
  // An error has no field for a function.
  return sqlstate === "42883" ? /^function (?:\w+\.)?(\w+)\(/.exec(message)?.[1] : undefined;
}

/** Returns the position of a name in a statement of the text, which is counted from 0. */
export function firstUse(name: string, text: string, statement: number): number | undefined {
  const statements = PostgreSQL.language.parser.parse(text).topNode.getChildren("Statement");
  let found: number | undefined;
  statements[statement]?.cursor().iterate(({ from, to, name: kind }) => {
    const word =
      kind === "QuotedIdentifier"
        ? text.slice(from + 1, to - 1)
        : text.slice(from, to).toLowerCase();
    if (word === name) found ??= from;
  });
  return found;
}

/** Returns the message of an error, and its position in the text if that is known. */
export function locate(error: DuetError, { text, asUser }: Run): { message: string; at?: number } {
  const { line, column = 1, statement = 0 } = error.details;
  if (line === undefined) {
    const name = unknownName(error);
    return { message: error.message, at: name ? firstUse(name, text, statement) : undefined };
  }
  const lines = text.split("\n");
  // The statement of another user begins in the second line.
  const index = Math.max(line - (asUser ? 2 : 1), 0);
  const place = index < lines.length ? `(line ${index + 1}, column ${column})` : "(at the end)";
  const message = error.message.replace(/\(line \d+, column \d+\)$/, place);
  // The server counts characters, and JavaScript their parts.
  const before = [...(lines[index] ?? "")].slice(0, column - 1).join("");
  return { message, at: [...lines.slice(0, index), before].join("\n").length };
}
