// Reads the names that the cluster knows, and the account, bytes and limits of one.

import { isAdmin, type Session } from "../session";
import type { Topic } from "../topics/load";

export interface Listed {
  user_id: string;
  /** NULL without an account. */
  role: string | null;
  is_locked_out: boolean;
  bytes: bigint | null;
}

export interface Owned {
  namespace_id: string;
  table_name: string;
  /** NULL until a limit makes the cluster count. */
  bytes: bigint | null;
}

export interface Limit {
  topic_id: string;
  /** NULL for the limit of every user. */
  user_id: string | null;
  messages: bigint;
  per_seconds: bigint;
}

export interface User {
  name: string;
  account?: { role: string; email: string | null; created_at: Date };
  isLockedOut: boolean;
  tables: Owned[];
  /** The user's own limit in bytes, and the one for all others. */
  maxBytes: bigint | null;
  defaultMaxBytes: bigint | null;
  limits: Limit[];
}

export interface UserProps {
  session: Session;
  user: User;
  topics: Topic[];
  onChange: () => void;
}

export const USERS_MAX = 100;
/** `system.row_owners` reads a row of every owner. */
const TIMEOUT_SECONDS = 60;

const ACCOUNTS = "SELECT user_id, role, is_locked_out, NULL::bigint AS bytes FROM system.users";
const OTHERS = `UNION ALL SELECT user_id, NULL, is_locked_out, NULL FROM system.user_settings
  UNION ALL SELECT user_id, NULL, false, NULL FROM system.topic_limits
  UNION ALL SELECT user_id, NULL, false, bytes FROM system.row_owners`;

/** Returns the names that contain a text, and one more than `USERS_MAX` if there are more. */
export async function findUsers(
  session: Session,
  text: string,
  signal: AbortSignal,
): Promise<Listed[]> {
  const sql = `SELECT user_id, max(role) AS role, bool_or(is_locked_out) AS is_locked_out,
      sum(bytes)::bigint AS bytes
    FROM (${ACCOUNTS} ${isAdmin(session) ? OTHERS : ""}) AS names
    WHERE strpos(lower(user_id), lower($1)) > 0
    GROUP BY user_id ORDER BY user_id <> $1, user_id LIMIT ${USERS_MAX + 1}`;
  return (await session.db.sql<Listed>(sql, [text], { signal, timeoutSeconds: TIMEOUT_SECONDS }))
    .rows;
}

export async function loadUser(session: Session, name: string, signal: AbortSignal): Promise<User> {
  type Settings = { is_locked_out?: boolean; user_max_bytes: bigint | null };
  const options = { signal, timeoutSeconds: TIMEOUT_SECONDS };
  const read = async <R>(sql: string, params = [name]): Promise<R[]> =>
    (await session.db.sql<R>(`SELECT * FROM system.${sql}`, params, options)).rows;
  const asAdmin = async <R>(sql: string, params?: string[]): Promise<R[]> =>
    isAdmin(session) ? read(sql, params) : [];
  const [[account], [own], [general], tables, limits] = await Promise.all([
    read<User["account"]>("users WHERE user_id = $1"),
    asAdmin<Settings>("user_settings WHERE user_id = $1"),
    asAdmin<Settings>("settings", []),
    asAdmin<Owned>("row_owners WHERE user_id = $1 ORDER BY namespace_id, table_name"),
    asAdmin<Limit>("topic_limits WHERE user_id = $1 OR user_id IS NULL ORDER BY topic_id"),
  ]);
  const [maxBytes, defaultMaxBytes] = [
    own?.user_max_bytes ?? null,
    general?.user_max_bytes ?? null,
  ];
  const isLockedOut = own?.is_locked_out ?? false;
  return { name, account, isLockedOut, tables, maxBytes, defaultMaxBytes, limits };
}
