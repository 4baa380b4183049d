// The API keys of a user.

import type { VNode } from "preact";
import { useCallback, useEffect, useRef, useState } from "preact/hooks";

import { time } from "../text";
import { Action } from "../ui/action";
import { usePoll } from "../ui/poll";
import { Empty, Progress } from "../ui/states";
import { Table, type Column } from "../ui/table";
import type { UserProps } from "./load";

interface Key {
  id: string;
  user: string;
  name: string;
  created_at: string;
}

const PATH = "/v1/api/auth/keys";

function Secret({ secret, onClose }: { secret: string; onClose: () => void }): VNode {
  const field = useRef<HTMLInputElement>(null);
  useEffect(() => field.current?.focus(), [secret]);
  return (
    <div class="notice good">
      <p>Copy the key now. It is never shown again.</p>
      <div class="toolbar">
        <input
          ref={field}
          class="secret"
          aria-label="New API key"
          readOnly
          value={secret}
          onFocus={(event) => event.currentTarget.select()}
        />
        <button onClick={onClose}>Hide</button>
      </div>
    </div>
  );
}

export function Keys({ session, user }: UserProps): VNode {
  const { db } = session;
  const [created, setCreated] = useState<Key & { key: string }>();
  const load = useCallback(
    async (signal: AbortSignal) => {
      const { keys } = await db.request<{ keys: Key[] }>(PATH, { signal });
      return keys.filter((key) => key.user === user.name);
    },
    // A lock-out revokes keys, and also gives a new `user`.
    [db, user],
  );
  const polled = usePoll(load);

  async function create(form: FormData): Promise<string> {
    const body = { user: user.name, name: form.get("name") };
    // A repeated request would create a second key, whose secret nobody has.
    setCreated(await db.request(PATH, { body, timeoutSeconds: 30, retrySeconds: 0 }));
    return "The key was created.";
  }

  async function revoke({ id, name }: Key): Promise<string> {
    await session.remove(`${PATH}/${encodeURIComponent(id)}`);
    if (created?.id === id) setCreated(undefined);
    return `The key ${name} was revoked.`;
  }

  const columns: Column<Key>[] = [
    { title: "Name", cell: (key) => <span class="text">{key.name}</span> },
    { title: "Id", cell: (key) => <code>{key.id}</code> },
    { title: "Created", cell: (key) => <time>{time(new Date(key.created_at))}</time> },
    {
      title: "Actions",
      kind: "actions",
      cell: (key) => (
        <Action
          label="Revoke"
          question={`Revoke the key ${key.name}?`}
          run={() => revoke(key)}
          onDone={polled.refresh}
        >
          <p>Requests with this key fail from now on, and its streams end.</p>
        </Action>
      ),
    },
  ];
  return (
    <section aria-label="API keys">
      <div class="heading">
        <h2>API keys</h2>
        {user.account && (
          <Action
            label="Create key"
            question={`Create a key for ${user.name}`}
            run={create}
            onDone={polled.refresh}
          >
            <p>The key acts as this user until it is revoked.</p>
            <label>
              Name of the key <input name="name" autocomplete="off" required />
            </label>
          </Action>
        )}
      </div>
      {created && <Secret secret={created.key} onClose={() => setCreated(undefined)} />}
      <Progress of={polled} />
      {polled.data?.length === 0 && (
        <Empty>
          {user.account ? "There is no key that you may manage." : "Only an account can have keys."}
        </Empty>
      )}
      {polled.data && polled.data.length > 0 && (
        <Table label="Keys" columns={columns} rows={polled.data} keyOf={(key) => key.id} />
      )}
    </section>
  );
}
