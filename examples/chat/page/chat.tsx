// The lists of chats and rooms, and the open one. The lists show live rows.

import { AuthenticationError, type Client } from "duetdb";
import { useLiveRows } from "duetdb/react";
import { useEffect, useSyncExternalStore, type ReactNode } from "react";

import type { Member, Message, Todo } from "../src/shared.js";
import { Conversation } from "./conversation.js";
import { Room, roomOf, Rooms } from "./room.js";

interface Props {
  db: Client;
  user: string;
  model: string | null;
  onLogOut: () => void;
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

export function Chat({ db, user, model, onLogOut }: Props): ReactNode {
  const chatId = useSyncExternalStore(onHashChange, () => location.hash.slice(1) || "first");
  const messages = useLiveRows<Message>(db, "chat.messages", { last: 2000 });
  const members = useLiveRows<Member>(db, "chat.members");
  const todos = useLiveRows<Todo>(db, "chat.todos", { last: 10 });
  const room = roomOf(chatId);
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
        <Rooms {...{ db, user, room, members: members.rows }} />
        {todos.rows.length > 0 && (
          <ul className="todos" aria-label="To do">
            {todos.rows.map(({ id, title }) => (
              <li key={id}>{title}</li>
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
        {room ? (
          <Room key={room} {...{ db, user, room, members: members.rows }} />
        ) : (
          <Conversation key={chatId} {...{ db, chatId, rows: messages.rows }} />
        )}
      </main>
    </div>
  );
}
