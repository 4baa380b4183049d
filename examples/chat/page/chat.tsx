// The lists of chats and rooms, and the open one. Everything that they show is a live row.

import { AuthenticationError, type Client } from "duetdb";
import { useLiveRows } from "duetdb/react";
import { useEffect, useSyncExternalStore, type ReactNode } from "react";

import { isFinal, type Member, type Message, type Todo } from "../src/shared.js";
import { Composer } from "./composer.js";
import { Exchange } from "./exchange.js";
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

  const answers = new Map(messages.rows.map((row) => [row.reply_to, row]));
  const everyQuestion = messages.rows.filter((row) => row.author === "user");
  const questions = everyQuestion.filter((row) => row.chat_id === chatId);
  const waiting = questions.filter((row) => !row.stopped && !isFinal(answers.get(row.id)));
  // The first question of a chat is its title, and the chat with the latest question comes first.
  const chats = [...new Map(everyQuestion.toReversed().map((row) => [row.chat_id, row])).values()];

  async function send(body: string, file: File | undefined): Promise<void> {
    const sql = `INSERT INTO chat.messages (chat_id, author, body, attachment)
                 VALUES ($1, 'user', $2, ${file ? "FILE('file')" : "NULL"})`;
    await db.sql(sql, [chatId, body], { files: file && { file } });
  }

  // No worker answers a question that is cancelled while it waits, so its row records the stop.
  async function stop(): Promise<void> {
    const ids = waiting.map((row) => row.id);
    await db.cancel("chat.questions", chatId);
    await db.sql("UPDATE chat.messages SET stopped = true WHERE id = ANY($1::text[])", [ids]);
  }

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
        {room ? (
          <Room key={room} {...{ db, user, room, members: members.rows }} />
        ) : (
          <>
            <div className="scroll">
              <div className="conversation" role="log">
                {messages.status === "live" && questions.length === 0 && (
                  <p className="empty">
                    Ask anything. Then reload the page or kill a node during the answer: it goes on.
                  </p>
                )}
                {questions.map((question) => {
                  const answer = answers.get(question.id);
                  const isLast = question === questions.at(-1);
                  return <Exchange key={question.id} {...{ db, question, answer, isLast }} />;
                })}
                {error && <p role="alert">{error.message}</p>}
              </div>
            </div>
            <Composer onSend={send} onStop={waiting.length > 0 ? stop : undefined} />
          </>
        )}
      </main>
    </div>
  );
}
