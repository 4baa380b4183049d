// The list of users, and the page of one. A user needs no account.

import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";

import { isAdmin, isService, type PageProps, type Session } from "../session";
import { address, bytes, time } from "../text";
import { Found } from "../topics/found";
import { UserLink } from "../topics/list";
import { loadTopics } from "../topics/load";
import { fields } from "../ui/form";
import { usePoll } from "../ui/poll";
import { Empty, Progress } from "../ui/states";
import { Table, type Column } from "../ui/table";
import { Erasure, LockOut } from "./access";
import { Keys } from "./keys";
import { MessageLimits, Storage } from "./limits";
import { findUsers, loadUser, USERS_MAX, type Listed, type User } from "./load";

const COLUMNS: Column<Listed>[] = [
  {
    title: "User",
    cell: ({ user_id, is_locked_out }) => (
      <>
        <UserLink name={user_id} /> {is_locked_out && <span class="badge bad">locked out</span>}
      </>
    ),
  },
  { title: "Role", cell: ({ role }) => role ?? <span class="quiet">no account</span> },
];
const BYTES: Column<Listed> = {
  title: "Bytes",
  kind: "number",
  cell: (user) => bytes(Number(user.bytes)),
};

function List({ session }: { session: Session }): VNode {
  const [search, setSearch] = useState({ text: "" });
  const load = useCallback(
    async (signal: AbortSignal) => ({
      ...search,
      users: await findUsers(session, search.text, signal),
    }),
    [session, search],
  );
  const polled = usePoll(load);
  const { text = "", users = [] } = polled.data ?? {};
  const columns = users.some((user) => user.bytes !== null) ? [...COLUMNS, BYTES] : COLUMNS;
  return (
    <>
      <h1>Users</h1>
      {!isAdmin(session) && <p class="quiet">You see your own account. The role dba sees all.</p>}
      <form
        class="toolbar"
        role="search"
        onSubmit={(event) => setSearch({ text: fields(event).name ?? "" })}
      >
        <label>
          Name contains <input name="name" type="search" autocomplete="off" />
        </label>
        <button>Search</button>
      </form>
      <Progress of={polled} />
      {users.length > 0 && (
        <Table
          label="Users"
          columns={columns}
          rows={users.slice(0, USERS_MAX)}
          keyOf={(of) => of.user_id}
        />
      )}
      {polled.data && users.length === 0 && <Empty>No listed name contains this text.</Empty>}
      {users.length > USERS_MAX && <p class="quiet">Type a name to find more users.</p>}
      {text && isService(session) && !users.some((user) => user.user_id === text) && (
        <p class="quiet">
          A name that is not listed can still have messages.{" "}
          <a class="text" href={address("users", text)}>
            Open the page of {text}
          </a>
        </p>
      )}
    </>
  );
}

function Summary({ session, user }: { session: Session; user: User }): VNode {
  const { account, name, isLockedOut } = user;
  const isKnown = isAdmin(session) || name === session.user;
  return (
    <p class="quiet">
      {isLockedOut && <span class="badge bad">locked out</span>}{" "}
      {account && (
        <>
          <span class="badge">{account.role}</span> <span class="text">{account.email}</span>{" "}
          Account since <time>{time(account.created_at)}</time>
        </>
      )}
      {!account && isKnown && "This name has no account. Users of an identity provider need none."}
    </p>
  );
}

function Details({ session, name }: { session: Session; name: string }): VNode {
  const load = useCallback(
    async (signal: AbortSignal) => {
      const all = [loadUser(session, name, signal), loadTopics(session.db, signal)] as const;
      const [user, topics] = await Promise.all(all);
      return { user, topics };
    },
    [session, name],
  );
  const polled = usePoll(load);
  // After an erasure, the messages and the keys are read again too.
  const [erasures, setErasures] = useState(0);
  const { refresh } = polled;
  const erased = useCallback(() => (setErasures((count) => count + 1), refresh()), [refresh]);
  const props = polled.data && { session, ...polled.data, onChange: refresh };
  return (
    <>
      <h1 class="text">{name}</h1>
      <Progress of={polled} />
      {props && (
        <>
          <Summary {...props} />
          <h2>Recent messages</h2>
          {isService(session) ? (
            <Found
              key={erasures}
              session={session}
              topics={props.topics}
              filter={{ user: name, key: "" }}
            />
          ) : (
            <Empty>Log in with the role service to see messages and their attempts.</Empty>
          )}
          {isAdmin(session) ? (
            <>
              <Storage {...props} />
              <MessageLimits {...props} />
              <Keys key={erasures} {...props} />
              <LockOut {...props} />
              <Erasure {...props} onChange={erased} />
            </>
          ) : (
            <>
              <h2>Administration</h2>
              <Empty>
                Log in with the role dba for bytes, limits, API keys, lock-out and erasure.
              </Empty>
            </>
          )}
        </>
      )}
    </>
  );
}

export function UsersPage({ session, id }: PageProps): VNode {
  return id ? <Details key={id} session={session} name={id} /> : <List session={session} />;
}
