// The page on which users write and run SQL.

import { DuetError } from "duetdb";
import type { VNode } from "preact";
import { useCallback, useEffect, useRef, useState } from "preact/hooks";

import { isAdmin, isService, type Session } from "../session";
import { duration } from "../text";
import { usePoll } from "../ui/poll";
import { Empty, Failure, Progress } from "../ui/states";
import { completion } from "./completion";
import { Editor } from "./editor";
import { locate } from "./errors";
import { OwnerHint } from "./hint";
import { loadNames } from "./names";
import { Rows } from "./results";
import { run, type Outcome, type Run } from "./statement";
import { Tables } from "./tables";

type State =
  | { is: "new" | "stopped" }
  | { is: "running"; control: AbortController }
  | { is: "failed"; request: Run; error: unknown }
  | { is: "done"; request: Run; first: number; outcome: Outcome };

const AS_USER = "As user takes a single statement, with the rights of that user.";

function remains(error: unknown, { asUser }: Run): string {
  if (!(error instanceof DuetError)) return "";
  if (error.maybeApplied) return "It may have taken effect, so check before you repeat it.";
  if (asUser) return AS_USER;
  const { statement = 0, line } = error.details;
  // After a syntax error, no statement has run.
  if (statement === 0 || line !== undefined) return "";
  return `Statement ${statement + 1} has failed. Earlier ones stay committed, unless they are in its transaction.`;
}

export function SqlPage({ session, isShown }: { session: Session; isShown: boolean }): VNode {
  const { db, role } = session;
  const [asUser, setAsUser] = useState("");
  const host = useRef<HTMLDivElement>(null);
  const form = useRef<HTMLFormElement>(null);
  const editorRef = useRef<Editor | undefined>(undefined);
  const [state, setState] = useState<State>({ is: "new" });
  const load = useCallback(
    (signal: AbortSignal) => (isShown ? loadNames(db, signal) : Promise.resolve(undefined)),
    [db, isShown],
  );
  const names = usePoll(load);
  // Only administrators see all accounts.
  const isUnknown =
    isAdmin(session) && asUser !== "" && names.data?.users.includes(asUser) === false;

  useEffect(() => {
    if (!host.current) return;
    const made = new Editor(host.current, () => form.current?.requestSubmit());
    editorRef.current = made;
    return () => made.destroy();
  }, []);
  useEffect(() => names.data && editorRef.current?.complete(completion(names.data)), [names.data]);

  async function start(request: Run, first: number): Promise<void> {
    if (state.is === "running") return;
    const control = new AbortController();
    setState({ is: "running", control });
    editorRef.current?.unmark();
    try {
      setState({ is: "done", request, first, outcome: await run(db, request, control.signal) });
    } catch (error) {
      if (error instanceof DuetError) {
        const { message, at } = locate(error, request);
        error.message = message;
        const editor = editorRef.current;
        if (at !== undefined && editor?.text === request.text) editor.mark(at, message);
      }
      setState(control.signal.aborted ? { is: "stopped" } : { is: "failed", request, error });
    }
    names.refresh();
  }

  function submit(event: SubmitEvent): void {
    event.preventDefault();
    void start({ text: editorRef.current?.text ?? "", asUser, offset: 0 }, 0);
  }

  return (
    <>
      <h1>SQL</h1>
      <div class="workbench">
        <div>
          <form ref={form} onSubmit={submit}>
            <div class="editor" ref={host} />
            <div class="toolbar">
              <button class="primary" aria-disabled={state.is === "running"}>
                Run
              </button>
              {state.is === "running" && (
                <button type="button" onClick={() => state.control.abort()}>
                  Stop
                </button>
              )}
              {role !== "user" && (
                <label>
                  As user{" "}
                  <input
                    placeholder="yourself"
                    autocomplete="off"
                    onInput={(event) => setAsUser(event.currentTarget.value.trim())}
                  />
                </label>
              )}
              {isUnknown && <span class="badge warn">No local account has this name</span>}
              <span class="quiet" role="status">
                {state.is === "running" && "Running…"}
                {state.is === "done" && `Done in ${duration(state.outcome.tookMs)}`}
              </span>
            </div>
          </form>
          {state.is === "new" && (
            <Empty>
              Ctrl-Enter runs the text. Ctrl-Space completes the names of tables and columns.
            </Empty>
          )}
          {state.is === "stopped" && (
            <p class="notice warn">
              Stopped. A write may have taken effect, so check before you repeat it.
            </p>
          )}
          {state.is === "failed" && (
            <Failure error={state.error}>{remains(state.error, state.request)}</Failure>
          )}
          {state.is === "done" &&
            state.outcome.results.map((result, at) => (
              <>
                <Rows
                  result={result}
                  offset={state.request.offset}
                  first={state.first}
                  hasMore={state.outcome.hasMore}
                  onFetch={(offset, first) => void start({ ...state.request, offset }, first)}
                />
                {result.schema &&
                  !result.rows?.length &&
                  !state.request.asUser &&
                  isService(session) && (
                    <OwnerHint
                      text={state.request.text}
                      statement={at}
                      owned={names.data?.owned ?? []}
                      user={session.user}
                    />
                  )}
              </>
            ))}
        </div>
        <aside aria-label="Tables">
          <Progress of={names} />
          {names.data && (
            <Tables tables={names.data.tables} onQuery={(sql) => editorRef.current?.insert(sql)} />
          )}
        </aside>
      </div>
    </>
  );
}
