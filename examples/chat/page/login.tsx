// The form for logging in.

import { Client } from "duetdb";
import { useState, type ReactNode } from "react";

import type { Config } from "../src/shared.js";

export interface Session {
  user: string;
  refreshToken?: string;
}

interface Props {
  config: Config;
  onLogin: (session: Session) => void;
}

export function Login({ config: { nodes, hint }, onLogin }: Props): ReactNode {
  const [user, setUser] = useState("");
  const [password, setPassword] = useState("");
  const [problem, setProblem] = useState("");

  async function logIn(): Promise<void> {
    try {
      onLogin({ user, refreshToken: await new Client(nodes, { user, password }).login() });
    } catch (error) {
      setProblem((error as Error).message);
    }
  }

  return (
    <form className="login" action={logIn}>
      <h1 className="brand">Duet chat</h1>
      <label>
        User
        <input
          value={user}
          onChange={(event) => setUser(event.target.value)}
          autoComplete="username"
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
      {problem && <p role="alert">{problem}</p>}
      <button className="primary">Log in</button>
      {hint && <p className="note">{hint}</p>}
    </form>
  );
}
