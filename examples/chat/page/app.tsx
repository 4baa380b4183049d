// Shows the chat once the user has logged in.

import type { ComponentType } from "react";
import { createRoot } from "react-dom/client";

import type { Config } from "../src/shared.js";
import type { ChatProps } from "./chat.js";
import { Login, passwords } from "./login.js";
import { openId } from "./openid.js";

export async function show(Chat: ComponentType<ChatProps>): Promise<void> {
  const config = (await (await fetch("config.json")).json()) as Config;
  const { nodes, issuer, model } = config;
  const method = issuer ? openId(nodes, issuer) : passwords(nodes);
  const root = createRoot(document.getElementById("app")!);

  const onLogIn = (user: string, password: string): Promise<void> =>
    showAfter(() => method.logIn(user, password));
  const onExpired = (): void => void showAfter(method.forget);
  function onLogOut(): void {
    // The next user must not continue under the id of this user's chat.
    history.replaceState(null, "", location.pathname);
    void showAfter(method.logOut);
  }

  /** Runs an action, and then shows the chat or the form. */
  async function showAfter(action?: () => Promise<void> | void): Promise<void> {
    let problem;
    try {
      await action?.();
      const session = await method.resume();
      if (session) return root.render(<Chat {...session} {...{ model, onLogOut, onExpired }} />);
    } catch (error) {
      problem = (error as Error).message;
    }
    root.render(<Login {...{ config, problem, onLogIn }} />);
  }

  await showAfter();
}
