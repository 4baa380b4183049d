// What the page, the worker and the launcher have in common.

import type { ChatMessage, FileCell } from "duetdb";

export const TABLES = { messages: "chat.messages", tokens: "chat.tokens" };

/** A row of `chat.messages`. */
export interface Message {
  id: string;
  chat_id: string;
  author: "user" | "agent";
  body: string;
  reply_to: string | null;
  attachment: FileCell | null;
  stopped: boolean;
  error: string | null;
  ui_message: ChatMessage | null;
}

/** A row of `chat.todos`. */
export interface Todo {
  id: string;
  title: string;
}

/** A row of `chat.members`. */
export interface Member {
  who: string;
  room: string;
}

/** A row of `chat.posts`. The agent's have no author. */
export interface Post {
  room: string;
  at: Date;
  id: string;
  author: string | null;
  body: string;
  reply_to: string | null;
  error: string | null;
}

/** The content of `/config.json`. */
export interface Config {
  nodes: string[];
  /** The name of the model, or null if the worker only echoes. */
  model: string | null;
}

/** The accounts of the example, whose nodes only this machine can reach. */
export const USERS = ["alice", "bob"];
export const PASSWORD = "correct horse";
