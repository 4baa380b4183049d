// What the page, the worker and the launcher have in common.

import type { UIMessage } from "ai";
import type { FileCell } from "duetdb";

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
  ui_message: UIMessage | null;
}

/** Returns true if a message waits for the user to approve the call of a tool. */
export function isWaiting(message: UIMessage | null): boolean {
  return (
    message?.parts.some((part) => "state" in part && part.state === "approval-requested") ?? false
  );
}

/** Returns true if no worker will change this answer. */
export function isFinal(answer: Message | undefined): boolean {
  return answer !== undefined && (answer.error !== null || !isWaiting(answer.ui_message));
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
