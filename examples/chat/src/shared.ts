// What the page, its server and the worker have in common.

import type { ChatMessage } from "duetdb";

import type { ChatMessagesRow } from "./tables.js";

export const TABLES = { messages: "chat.messages", tokens: "chat.tokens" };

/** A row of `chat.messages`, with the type of its JSON column. */
export interface Message extends ChatMessagesRow {
  ui_message: ChatMessage | null;
}

/** The content of `/config.json`. */
export interface Config {
  nodes: string[];
  /** The name of the model, or null if the worker only echoes. */
  model: string | null;
  /** A text below the form for logging in. */
  hint?: string;
}
