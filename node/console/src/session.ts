// Logs in, and keeps the tokens for as long as the tab is open.

import { AuthenticationError, Client, DuetError, type RequestOptions } from "duetdb";

export interface Session {
  db: Client;
  user: string;
  role: string;
  /** True if the page can call all members, and not only the node that it came from. */
  reachesMembers: boolean;
  /** Sends a DELETE, which the client cannot. */
  remove: (path: string) => Promise<void>;
  /** Ends the login on all nodes. */
  logOut: () => Promise<void>;
}

/** The address of a page is `#/PAGE/id/rest…?query`. */
export interface PageProps {
  session: Session;
  id?: string;
  rest: string[];
}

interface Stored {
  access_token: string;
  refresh_token: string;
  user: { id: string; role: string };
  nodes: string[];
}

/** Returns a URL to which the paths of the API can be appended. */
export const base = (url: string): string => url.replace(/\/+$/, "");

/** The URL of the page's own node. Behind a proxy, it can have a path. */
const OWN = base(location.origin + new URL("..", location.href).pathname);
/** Several clusters can share an origin, and with it the storage. */
const KEY = `duet.session${OWN.slice(location.origin.length)}`;
/** With this header, a node responds from its own state, also without a quorum. */
export const LOCAL = { "Duet-Consistency": "local" };
/** For changes, which should outlast a failover. */
export const PATIENT = { timeoutSeconds: 30, retrySeconds: 30 } satisfies RequestOptions;

export function isAdmin({ role }: Session): boolean {
  return role === "dba" || role === "system";
}

/** Returns true for the role `service` and higher ones. */
export function isService({ role }: Session): boolean {
  return role !== "user";
}

/** Runs a statement that changes something, and returns the server's message. */
export async function change({ db }: Session, sql: string): Promise<string> {
  type Response = { results: { message?: string }[] };
  const { results } = await db.request<Response>("/v1/api/sql", { body: { sql }, ...PATIENT });
  return results[0]?.message ?? "Done.";
}

/**
 * Returns the page's own node, and then the other members. Behind a proxy or a tunnel, the browser
 * may not reach the members' URLs, so they are left out.
 */
function nodes(members: string[]): string[] {
  const plain = (url: string): string =>
    base(new URL(url.replace("//localhost", "//127.0.0.1")).href);
  const hasPath = (url: string): boolean => base(new URL(url).pathname) !== "";
  // Members allow requests from another origin only if neither URL has a path.
  const mayCall = (url: string): boolean =>
    new URL(url).origin === location.origin || !(hasPath(url) || hasPath(OWN));
  const valid = members.filter((url) => URL.canParse(url));
  const others = valid.filter((url) => plain(url) !== plain(OWN));
  return [OWN, ...(others.length < valid.length && others.every(mayCall) ? others : [])];
}

export async function logIn(user: string, password: string): Promise<void> {
  const db = new Client(OWN, { user, password, timeoutSeconds: 10, retrySeconds: 0 });
  const login = { body: { user, password }, headers: LOCAL, anonymous: true };
  const tokens = await db.request<Stored>("/v1/api/auth/login", login);
  const health = await db.request<{ nodes: { api_addr: string }[] }>("/v1/api/cluster/health", {
    anonymous: true,
  });
  const stored = { ...tokens, nodes: nodes(health.nodes.map((node) => node.api_addr)) };
  sessionStorage.setItem(KEY, JSON.stringify(stored));
}

/** Removes the tokens from this tab. */
export function forget(): void {
  sessionStorage.removeItem(KEY);
}

/** Returns the session of this tab, if there is one. Calls `onEnd` when its tokens are refused. */
export function resume(onEnd: () => void): Session | undefined {
  const text = sessionStorage.getItem(KEY);
  if (text === null) return undefined;
  const stored = JSON.parse(text) as Stored;
  let isRefused = false;
  let refreshing: Promise<void> | undefined;

  async function refresh(): Promise<void> {
    try {
      const headers = { Authorization: `Bearer ${stored.refresh_token}` };
      const request = { body: {}, headers, anonymous: true };
      const tokens = await db.request<Stored>("/v1/api/auth/refresh", request);
      // The user may have logged out meanwhile.
      const isCurrent = sessionStorage.getItem(KEY) === JSON.stringify(stored);
      Object.assign(stored, tokens);
      if (isCurrent) sessionStorage.setItem(KEY, JSON.stringify(stored));
      isRefused = false;
    } catch (error) {
      if (error instanceof AuthenticationError) onEnd();
      throw error;
    }
  }

  /** The client asks before each call. */
  async function token(): Promise<string> {
    if (isRefused) await (refreshing ??= refresh().finally(() => (refreshing = undefined)));
    return stored.access_token;
  }

  async function remove(path: string): Promise<void> {
    // This call renews a token that has expired.
    await db.request("/v1/api/auth/me");
    const headers = { Authorization: `Bearer ${await token()}` };
    for (const node of stored.nodes) {
      const signal = AbortSignal.timeout(PATIENT.timeoutSeconds * 1000);
      const response = await fetch(node + path, { method: "DELETE", headers, signal }).catch(
        () => {},
      );
      if (!response) continue;
      if (response.ok) return;
      const body = (await response.json().catch(() => ({}))) as { message?: string };
      throw new Error(body.message ?? `the node has responded with status ${response.status}`);
    }
    throw new DuetError("no node has responded", "NO_RESPONSE", { maybeApplied: true });
  }

  async function logOut(): Promise<void> {
    const headers = { Authorization: `Bearer ${stored.refresh_token}` };
    await db.request("/v1/api/auth/logout", { body: {}, headers, anonymous: true });
  }

  const onTokenRefused = (): void => void (isRefused = true);
  const times = { timeoutSeconds: 5, retrySeconds: 4 };
  const db = new Client(stored.nodes, { token, onTokenRefused, ...times });
  const { id: user, role } = stored.user;
  return { db, user, role, reachesMembers: stored.nodes.length > 1, remove, logOut };
}
