// The form for logging in.

import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { logIn } from "./session";
import { Failure } from "./ui/states";

export function Login({ notice, onDone }: { notice?: string; onDone: () => void }): VNode {
  const [state, setState] = useState<{ isBusy?: boolean; error?: unknown }>({});
  const user = useRef<HTMLInputElement>(null);
  useEffect(() => user.current?.focus(), []);

  function submit(event: SubmitEvent): void {
    event.preventDefault();
    if (state.isBusy) return;
    const form = new FormData(event.currentTarget as HTMLFormElement);
    setState({ isBusy: true });
    const login = logIn(form.get("user") as string, form.get("password") as string);
    login.then(onDone, (error: unknown) => setState({ error }));
  }

  return (
    <main class="login">
      <form class="card" onSubmit={submit}>
        <h1 class="brand">
          <img src="icon.svg" alt="" /> Duet
        </h1>
        {notice && <p class="notice warn">{notice}</p>}
        <label>
          User <input ref={user} name="user" autocomplete="username" required />
        </label>
        <label>
          Password{" "}
          <input name="password" type="password" autocomplete="current-password" required />
        </label>
        {state.error !== undefined && <Failure error={state.error} />}
        <button class="primary" aria-disabled={state.isBusy}>
          Log in
        </button>
        <p class="quiet">
          On a new node, the user is <code>root</code>. Its generated password is in the file{" "}
          <code>root-password</code> of the data directory.
        </p>
      </form>
    </main>
  );
}
