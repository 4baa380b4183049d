// The user's rooms and the open one. The policies in rooms.sql decide which rows arrive.

import { currentAnswer, type Client, type TokenRow } from "duetdb";
import { useLiveRows } from "duetdb/react";
import { Fragment, useState, type ReactNode } from "react";

import type { Member, Post } from "../src/rooms.js";
import { Composer } from "./composer.js";
import { Markdown } from "./markdown.js";

interface Props {
  db: Client;
  user: string;
  room: string;
  /** The members of all the user's rooms. */
  members: readonly Member[];
}

const ADD = "INSERT INTO chat.members (who, room) VALUES ($1, $2)";
const REMOVE = "DELETE FROM chat.members WHERE who = $1 AND room = $2";

function linkTo(room: string): string {
  return `#${new URLSearchParams({ room }).toString()}`;
}

/** Returns the room that the fragment of a URL names, or "" for a private chat. */
export function roomOf(fragment: string): string {
  return new URLSearchParams(fragment).get("room") ?? "";
}

export function Rooms({ db, user, room: open, members }: Props): ReactNode {
  async function create(name: string): Promise<void> {
    await db.batch([
      ["INSERT INTO chat.rooms (name, owner) VALUES ($1, $2)", [name, user]],
      [ADD, [user, name]],
    ]);
    location.assign(linkTo(name));
  }

  const own = members.filter(({ who }) => who === user);
  return (
    <div className="rooms">
      <NameField label="New room" onEnter={create} />
      <nav aria-label="Rooms">
        {own.map(({ room }) => (
          <a key={room} href={linkTo(room)} aria-current={room === open}>
            {room}
          </a>
        ))}
      </nav>
    </div>
  );
}

export function Room({ db, user, room, members }: Props): ReactNode {
  const posts = useLiveRows<Post>(db, "chat.posts", { where: { room }, last: 50 });
  // An owner who has left the room still sees its members.
  const listed = members.filter((member) => member.room === room);
  const isMember = listed.some(({ who }) => who === user);
  const answers = new Map(posts.rows.map((row) => [row.reply_to, row]));
  const written = posts.rows.filter((row) => row.author !== null);

  async function send(body: string): Promise<void> {
    const sql = "INSERT INTO chat.posts (room, author, body) VALUES ($1, $2, $3)";
    await db.sql(sql, [room, user, body]);
  }

  return (
    <>
      {listed.length > 0 && <Members {...{ db, user, room, members }} />}
      <div className="scroll">
        <div className="conversation" role="log">
          {posts.status === "live" && written.length === 0 && (
            <p className="empty">
              {isMember ? "Write @agent to ask the agent." : "You are not a member of this room."}
            </p>
          )}
          {written.map((post) => (
            <Fragment key={post.id}>
              <article className={post.author === user ? "question" : "question other"}>
                <small>{post.author}</small>
                <p>{post.body}</p>
              </article>
              {post.body.includes("@agent") && (
                <Answer db={db} question={post} answer={answers.get(post.id)} />
              )}
            </Fragment>
          ))}
          {posts.error && <p role="alert">{posts.error.message}</p>}
        </div>
      </div>
      {isMember && <Composer onSend={send} takesFiles={false} />}
    </>
  );
}

function Answer(props: { db: Client; question: Post; answer: Post | undefined }): ReactNode {
  const { db, question, answer } = props;
  return (
    <article className="answer" aria-busy={!answer}>
      {answer ? <Markdown text={answer.body} /> : <Streamed {...{ db, question }} />}
      {answer?.error && <small role="alert">No answer: {answer.error}</small>}
    </article>
  );
}

/** Shows as much of an answer as the worker has streamed. */
function Streamed({ db, question }: { db: Client; question: Post }): ReactNode {
  const where = { room: question.room, question: question.id };
  const { rows, error } = useLiveRows<TokenRow>(db, "chat.post_tokens", { where });
  return (
    <>
      <Markdown text={currentAnswer(rows, where.question)} isGrowing />
      {error && <small role="alert">{error.message}</small>}
    </>
  );
}

function Members({ db, user, room, members }: Props): ReactNode {
  // Only its owner sees the row of a room.
  const owned = useLiveRows(db, "chat.rooms", { where: { name: room } });
  const isOwner = owned.rows.length > 0;
  const [problem, setProblem] = useState("");
  const names = members.filter((member) => member.room === room).map(({ who }) => who);

  function remove(who: string): void {
    db.sql(REMOVE, [who, room]).catch((error: Error) => setProblem(error.message));
  }

  return (
    <ul className="members" aria-label="Members">
      {names.map((who) => (
        <li key={who}>
          {who}
          {isOwner && who !== user && (
            <button className="quiet" aria-label={`Remove ${who}`} onClick={() => remove(who)}>
              ×
            </button>
          )}
        </li>
      ))}
      <li>
        {isOwner && <NameField label="Add a member" onEnter={(who) => db.sql(ADD, [who, room])} />}
        {!isOwner && owned.status === "live" && <button onClick={() => remove(user)}>Leave</button>}
        {problem && <small role="alert">{problem}</small>}
      </li>
    </ul>
  );
}

interface NameProps {
  label: string;
  onEnter: (name: string) => Promise<unknown>;
}

function NameField({ label, onEnter }: NameProps): ReactNode {
  const [problem, setProblem] = useState("");

  async function submit(form: FormData): Promise<void> {
    const name = (form.get("name") as string).trim();
    setProblem("");
    if (name) await onEnter(name).catch((error: Error) => setProblem(error.message));
  }

  return (
    <form className="name" action={submit}>
      <input name="name" aria-label={label} placeholder={label} autoComplete="off" />
      {problem && <small role="alert">{problem}</small>}
    </form>
  );
}
