// What the page, its server and the worker have in common.

import type { ChatMessage } from "duetdb";

import type { ChatMessagesRow } from "./tables.js";

export const TABLES = { messages: "chat.messages", tokens: "chat.tokens" };

/** A row of `chat.messages`, with the type of its JSON column. */
export interface Message extends ChatMessagesRow {
  ui_message: ChatMessage | null;
}

/** The OpenID provider at which users sign in. */
export interface Issuer {
  name: string;
  clientId: string;
  scope: string;
  /** Set if the nodes expect access tokens for this API, and not ID tokens. */
  api?: string;
  /** The provider's discovery document. */
  metadata: { issuer: string; token_endpoint: string; end_session_endpoint?: string };
}

/** The content of `/config.json`. */
export interface Config {
  nodes: string[];
  /** The name of the model, or null if the worker only echoes. */
  model: string | null;
  /** A text below the form for logging in. */
  hint?: string;
  /** Without one, users log in with a password. */
  issuer?: Issuer;
}
