// The page's statements about chats. Each has an entry in the allow list.

import type { Client, LiveState } from "duetdb";
import { useLiveRows } from "duetdb/react";
import { useEffect, useState } from "react";

import type { ChatChatsRow } from "../src/tables.js";

export type ChatEntry = Pick<ChatChatsRow, "id" | "title">;

export interface Chats {
  /** The latest chats that match, or nothing until they are loaded. */
  entries?: ChatEntry[];
  status: LiveState<unknown>["status"];
  error?: Error;
  /** Given if there are further chats. */
  showMore?: () => void;
}

export const TITLE_MAX_CHARACTERS = 100;
const PAGE_CHATS = 30;
/** A search begins when the user has typed nothing for this time. */
const TYPING_MS = 200;

const LIST = "SELECT id, title FROM chat.chats ORDER BY updated_at DESC, id DESC LIMIT $1";
// Unlike LIKE, `strpos` has no wildcards. Both tables are USER tables, so this reads only the
// user's own rows.
const SEARCH = `
  SELECT id, title FROM chat.chats
  WHERE strpos(lower(title), lower($2)) > 0
    OR id IN (SELECT chat_id FROM chat.messages WHERE strpos(lower(body), lower($2)) > 0)
  ORDER BY updated_at DESC, id DESC LIMIT $1`;

/** Returns the chats whose titles or messages contain `search`, and keeps them current. */
export function useChats(db: Client, search: string): Chats {
  // A subscription has no ORDER BY, so this one only tells when to run the query again.
  const changes = useLiveRows(db, "chat.chats", { last: 0, columns: ["id"] });
  const [wanted, setWanted] = useState({ search, count: PAGE_CHATS });
  if (wanted.search !== search) setWanted({ search, count: PAGE_CHATS });
  const [found, setFound] = useState<Omit<Chats, "status">>({});

  useEffect(() => {
    const { search, count } = wanted;
    const outdated = new AbortController();
    const { signal } = outdated;
    async function load(): Promise<void> {
      const [sql, params] = search ? [SEARCH, [count + 1, search]] : [LIST, [count + 1]];
      const { rows } = await db.sql<ChatEntry>(sql, params, { signal });
      signal.throwIfAborted();
      const more = (): void => setWanted({ search, count: count + PAGE_CHATS });
      setFound({ entries: rows.slice(0, count), showMore: rows.length > count ? more : undefined });
    }
    function fail(error: Error): void {
      if (!signal.aborted) setFound((earlier) => ({ ...earlier, error }));
    }
    const timer = setTimeout(() => void load().catch(fail), search ? TYPING_MS : 0);
    return () => {
      clearTimeout(timer);
      outdated.abort();
    };
  }, [db, wanted, changes.rows]);

  return { ...found, status: changes.status, error: changes.error ?? found.error };
}

/** Moves a chat to the top of the list. A new one gets the start of `text` as its title. */
export async function touchChat(db: Client, id: string, text: string): Promise<void> {
  const sql = `INSERT INTO chat.chats (id, title) VALUES ($1, left($2, 100))
    ON CONFLICT (id) DO UPDATE SET updated_at = now()`;
  await db.sql(sql, [id, text]);
}

export async function renameChat(db: Client, id: string, title: string): Promise<void> {
  await db.sql("UPDATE chat.chats SET title = $2, is_named = true WHERE id = $1", [id, title]);
}

/**
 * Ends a chat's jobs and deletes its rows, in one transaction. A worker that is still running
 * stores no answer without its question, and a summary is deleted with its messages.
 */
export async function deleteChat(db: Client, user: string, id: string): Promise<void> {
  await db.batch([
    ["CANCEL chat.questions KEY $1 FOR USER $2", [id, user]],
    ["DELETE FROM chat.messages WHERE chat_id = $1", [id]],
    ["DELETE FROM chat.chats WHERE id = $1", [id]],
  ]);
}

/** Returns true if a chat has a question before this message. */
export async function hasEarlier(db: Client, id: string, message: string): Promise<boolean> {
  const sql = `SELECT id FROM chat.messages WHERE chat_id = $1 AND reply_to IS NULL AND id < $2
    ORDER BY id DESC LIMIT 1`;
  return (await db.sql(sql, [id, message])).rows.length > 0;
}
