// The page on which users write and run SQL.

import { DuetError, type Client } from "duetdb";
import type { VNode } from "preact";
import { useCallback, useEffect, useRef, useState } from "preact/hooks";

import type { Session } from "../session";
import { duration } from "../text";
import { usePoll } from "../ui/poll";
import { Empty, Failure, Progress } from "../ui/states";
import { Editor } from "./editor";
import { locate } from "./errors";
import { Rows } from "./results";
import { run, type Outcome, type Run } from "./statement";
import { completions, loadTables, Tables } from "./tables";

type State =
  | { is: "new" | "stopped" }
  | { is: "running"; control: AbortController }
  | { is: "failed"; error: unknown }
  | { is: "done"; request: Run; first: number; outcome: Outcome };

/** The text of each session while another page is shown. It can contain passwords. */
const drafts = new WeakMap<Client, string>();

function remains(error: unknown): string {
  if (!(error instanceof DuetError)) return "";
  if (error.maybeApplied) return "It may have taken effect, so check before you repeat it.";
  const { statement = 0, line } = error.details;
  // After a syntax error, no statement has run.
  if (statement === 0 || line !== undefined) return "";
  return `Statement ${statement + 1} has failed. Earlier ones stay committed, unless they are in its transaction.`;
}

export function SqlPage({ session: { db, role } }: { session: Session }): VNode {
  const host = useRef<HTMLDivElement>(null);
  const form = useRef<HTMLFormElement>(null);
  const editorRef = useRef<Editor | undefined>(undefined);
  const [state, setState] = useState<State>({ is: "new" });
  const tables = usePoll(useCallback((signal: AbortSignal) => loadTables(db, signal), [db]));

  useEffect(() => {
    if (!host.current) return;
    const made = new Editor(host.current, drafts.get(db) ?? "", () =>
      form.current?.requestSubmit(),
    );
    editorRef.current = made;
    return () => {
      drafts.set(db, made.text);
      made.destroy();
    };
  }, [db]);
  useEffect(() => editorRef.current?.complete(completions(tables.data ?? [])), [tables.data]);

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
      setState(control.signal.aborted ? { is: "stopped" } : { is: "failed", error });
    }
    tables.refresh();
  }

  function submit(event: SubmitEvent): void {
    event.preventDefault();
    const asUser = new FormData(form.current ?? undefined).get("user") as string | null;
    void start({ text: editorRef.current?.text ?? "", asUser: asUser?.trim() ?? "", offset: 0 }, 0);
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
                  As user <input name="user" placeholder="yourself" autocomplete="off" />
                </label>
              )}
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
          {state.is === "failed" && <Failure error={state.error}>{remains(state.error)}</Failure>}
          {state.is === "done" &&
            state.outcome.results.map((result) => (
              <Rows
                result={result}
                offset={state.request.offset}
                first={state.first}
                hasMore={state.outcome.hasMore}
                onFetch={(offset, first) => void start({ ...state.request, offset }, first)}
              />
            ))}
        </div>
        <aside aria-label="Tables">
          <Progress of={tables} />
          {tables.data && (
            <Tables tables={tables.data} onQuery={(sql) => editorRef.current?.insert(sql)} />
          )}
        </aside>
      </div>
    </>
  );
}
