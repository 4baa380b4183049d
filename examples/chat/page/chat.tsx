// The lists of chats and to-dos, and the open chat. The lists show live rows.

import { AuthenticationError, type Client } from "duetdb";
import { useLiveRows } from "duetdb/react";
import { useEffect, useSyncExternalStore, type ReactNode } from "react";

import type { Message } from "../src/shared.js";
import type { ChatTodosRow } from "../src/tables.js";
import { Conversation } from "./conversation.js";

export interface ChatProps {
  db: Client;
  user: string;
  model: string | null;
  onLogOut: () => void;
  /** Shown below the list of chats. */
  links?: ReactNode;
  /** Shown instead of the open chat. */
  children?: ReactNode;
}

const STATUS = {
  loading: "Connecting",
  live: "Live",
  reconnecting: "Reconnecting",
  failed: "Offline",
};

function onHashChange(listener: () => void): () => void {
  addEventListener("hashchange", listener);
  return () => removeEventListener("hashchange", listener);
}

/** Returns the id of the open chat, which is the fragment of the URL. */
export function useChatId(): string {
  return useSyncExternalStore(onHashChange, () => location.hash.slice(1) || "first");
}

export function Chat({ db, user, model, onLogOut, links, children }: ChatProps): ReactNode {
  const chatId = useChatId();
  const messages = useLiveRows<Message>(db, "chat.messages", { last: 2000 });
  const todos = useLiveRows<ChatTodosRow>(db, "chat.todos", { last: 10 });
  const { error } = messages;
  useEffect(() => {
    if (error instanceof AuthenticationError) onLogOut();
  }, [error, onLogOut]);

  const everyQuestion = messages.rows.filter((row) => row.author === "user");
  // The first question of a chat is its title, and the chat with the latest question comes first.
  const chats = [...new Map(everyQuestion.toReversed().map((row) => [row.chat_id, row])).values()];

  return (
    <div className="layout">
      <aside>
        <h1 className="brand">Duet chat</h1>
        <button onClick={() => (location.hash = crypto.randomUUID())}>New chat</button>
        <nav aria-label="Chats">
          {chats.map((row) => (
            <a key={row.chat_id} href={`#${row.chat_id}`} aria-current={row.chat_id === chatId}>
              {row.body || row.attachment?.name}
            </a>
          ))}
        </nav>
        {links}
        {todos.rows.length > 0 && (
          <ul className="todos" aria-label="To do">
            {todos.rows.map((todo) => (
              <li key={todo.id}>{todo.title}</li>
            ))}
          </ul>
        )}
        <footer>
          <span>{user}</span>
          <button className="quiet" onClick={onLogOut}>
            Log out
          </button>
        </footer>
      </aside>
      <main>
        <header>
          <span>{model ?? "No model: the worker echoes"}</span>
          <span role="status" className={`status ${messages.status}`}>
            {STATUS[messages.status]}
          </span>
        </header>
        {error && <p role="alert">{error.message}</p>}
        {children ?? <Conversation key={chatId} {...{ db, chatId, rows: messages.rows }} />}
      </main>
    </div>
  );
}
