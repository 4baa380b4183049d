// The entries of the allow list for the statements of table.ts.

import { checked, TEXT } from "../options.js";
import { identifier, parts } from "../sql.js";
import { topicOf, type Tables } from "./table.js";

/**
 * Returns the SQL that allows the statements of `DuetChatTransport` for these tables. Run it as a
 * `dba`, or put it into a migration. `prefix` begins each entry's name, for a second chat.
 */
export function transportStatements(tables: Tables, options: { prefix?: string } = {}): string {
  const { prefix = "" } = checked(options, { prefix: TEXT });
  if (typeof tables?.messages !== "string" || typeof tables.tokens !== "string") {
    throw new TypeError("transportStatements needs tables with messages and tokens");
  }
  const [messages, tokens, topic] = [tables.messages, tables.tokens, topicOf(tables)].map((name) =>
    parts(name).map(spelled).join("."),
  );
  const select = `SELECT * FROM ${messages} WHERE chat_id = $1`;
  const remove = `DELETE FROM ${messages} WHERE chat_id = $1 AND coalesce(reply_to, id) >=`;
  const insert = (file: string, hasParts: boolean): string =>
    `INSERT INTO ${messages} (chat_id, author, body, attachment${hasParts ? ", ui_message" : ""}) ` +
    `VALUES ($1, 'user', $2, ${file}${hasParts ? ", $4" : ""}) RETURNING id`;
  const entries = {
    whole_chat: `${select} ORDER BY id`,
    one_message: `${select} AND id = $2`,
    last_questions: `${select} AND reply_to IS NULL ORDER BY id DESC LIMIT $2`,
    answers: `${select} AND reply_to IN ($2) ORDER BY id DESC LIMIT $3`,
    tokens: `SELECT * FROM ${tokens} WHERE question = $1`,
    ask: insert("$3", false),
    ask_with_parts: insert("$3", true),
    upload: insert("FILE('file')", false),
    upload_with_parts: insert("FILE('file')", true),
    edit: `WITH gone AS (${remove} $5) ${insert("$3", false)}`,
    edit_with_parts: `WITH gone AS (${remove} $5) ${insert("$3", true)}`,
    remove_edited: `${remove} $2 AND coalesce(reply_to, id) < $3`,
    own_name: "SELECT current_user AS name",
    jobs: `SHOW JOBS ${topic} KEY $1 FOR USER $2`,
    approve: `SIGNAL ${topic} KEY $1 NAME $2 VALUE $3 FOR USER $4`,
    cancel: `CANCEL ${topic} KEY $1 FOR USER $2`,
    mark_stopped: `UPDATE ${messages} SET stopped = true WHERE id IN ($1)`,
  };
  return Object.entries(entries)
    .map(([name, sql]) => `ALLOW STATEMENT ${spelled(prefix + name)} AS ${sql};\n`)
    .join("");
}

/** An entry without quotes matches a name with and without them. */
function spelled(name: string): string {
  return /^[a-z_][a-z0-9_]*$/.test(name) ? name : identifier(name);
}
