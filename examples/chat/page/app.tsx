// Shows the chat once the user has logged in.

import { Client } from "duetdb";
import { useCallback, useMemo, useState, type ComponentType, type ReactNode } from "react";
import { createRoot } from "react-dom/client";

import type { Config } from "../src/shared.js";
import type { ChatProps } from "./chat.js";
import { Login, type Session } from "./login.js";

function App({ config, Chat }: { config: Config; Chat: ComponentType<ChatProps> }): ReactNode {
  // Each tab has its own session, so that two users can be tried side by side.
  const [session, setSession] = useState(
    () => JSON.parse(sessionStorage.getItem("session") ?? "null") as Session | null,
  );
  const change = useCallback((next: Session | null): void => {
    sessionStorage.setItem("session", JSON.stringify(next));
    setSession(next);
  }, []);
  const logOut = useCallback(() => change(null), [change]);
  const db = useMemo(
    () => session && new Client(config.nodes, { refreshToken: session.refreshToken }),
    [config, session],
  );
  if (!session || !db) return <Login config={config} onLogin={change} />;
  return <Chat db={db} user={session.user} model={config.model} onLogOut={logOut} />;
}

export async function show(Chat: ComponentType<ChatProps>): Promise<void> {
  const config = (await (await fetch("config.json")).json()) as Config;
  createRoot(document.getElementById("app")!).render(<App {...{ config, Chat }} />);
}
