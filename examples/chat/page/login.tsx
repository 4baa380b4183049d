// The form for logging in, and the login with a password.

import { Client } from "duetdb";
import { useState, type ReactNode } from "react";

import type { Config } from "../src/shared.js";

export interface Session {
  db: Client;
  user: string;
  displayName: string;
}

/** A way to log in. Each tab has its own session, so that two users can be tried side by side. */
export interface Method {
  /** Returns the session of this tab, if it has one. */
  resume: () => Promise<Session | undefined>;
  logIn: (user: string, password: string) => Promise<void>;
  /** Removes the session from this tab. */
  forget: () => Promise<void> | void;
  /** Also ends the session in the cluster, or at the provider. */
  logOut: () => Promise<void> | void;
}

interface Props {
  config: Config;
  problem: string | undefined;
  onLogIn: (user: string, password: string) => Promise<void>;
}

export function passwords(nodes: string[]): Method {
  const forget = (): void => sessionStorage.removeItem("session");
  function resume(): Promise<Session | undefined> {
    const stored: unknown = JSON.parse(sessionStorage.getItem("session") ?? "null");
    const { user, refreshToken } = (stored ?? {}) as { user?: string; refreshToken?: string };
    if (!user) return Promise.resolve(undefined);
    return Promise.resolve({ db: new Client(nodes, { refreshToken }), user, displayName: user });
  }
  return {
    resume,
    async logIn(user, password) {
      const refreshToken = await new Client(nodes, { user, password }).login();
      sessionStorage.setItem("session", JSON.stringify({ user, refreshToken }));
    },
    forget,
    async logOut() {
      const session = await resume();
      forget();
      await session?.db.logout();
    },
  };
}

export function Login({ config: { hint, issuer }, problem, onLogIn }: Props): ReactNode {
  const [user, setUser] = useState("");
  const [password, setPassword] = useState("");

  return (
    <form className="login" action={() => onLogIn(user, password)}>
      <h1 className="brand">Duet chat</h1>
      {!issuer && (
        <>
          <label>
            User
            <input
              value={user}
              onChange={(event) => setUser(event.target.value)}
              autoComplete="username"
              autoCapitalize="none"
              autoFocus
              required
            />
          </label>
          <label>
            Password
            <input
              type="password"
              value={password}
              onChange={(event) => setPassword(event.target.value)}
              autoComplete="current-password"
              required
            />
          </label>
        </>
      )}
      {problem && <p role="alert">{problem}</p>}
      <button className="primary" autoFocus={Boolean(issuer)}>
        {issuer ? `Sign in with ${issuer.name}` : "Log in"}
      </button>
      {!issuer && hint && <p className="note">{hint}</p>}
    </form>
  );
}
