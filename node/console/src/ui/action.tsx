// A button that changes something, after a confirmation if it needs one.

import { DuetError } from "duetdb";
import { createContext, type ComponentChildren, type VNode } from "preact";
import { useContext, useEffect, useId, useRef, useState } from "preact/hooks";

export interface Report {
  text: string;
  isFailure: boolean;
}

/** Shows the result of an action. */
export const Reporter = createContext<(report: Report) => void>(() => {});

interface Props {
  label: string;
  /** The title of the confirmation. Without one, the action runs at once. */
  question?: string;
  /** The explanation and the fields of the confirmation. */
  children?: ComponentChildren;
  /** Returns the text of the report. */
  run: (form: FormData) => Promise<string>;
  onDone: () => void;
}

function failure(error: unknown): string {
  const message = error instanceof Error ? error.message : String(error);
  const isUnknown = error instanceof DuetError && error.maybeApplied;
  return isUnknown
    ? `${message}. It may have taken effect, so check before you repeat it.`
    : message;
}

export function Action({ label, question, children, run, onDone }: Props): VNode {
  const report = useContext(Reporter);
  const [state, setState] = useState<"idle" | "asking" | "running">("idle");

  async function start(form: FormData): Promise<void> {
    setState("running");
    try {
      report({ text: await run(form), isFailure: false });
    } catch (error) {
      report({ text: failure(error), isFailure: true });
    }
    setState("idle");
    onDone();
  }

  function press(): void {
    if (state !== "idle") return;
    if (question) setState("asking");
    else void start(new FormData());
  }

  return (
    <>
      <button aria-disabled={state === "running"} onClick={press}>
        {label}
      </button>
      {state === "asking" && (
        <Confirmation
          title={question}
          label={label}
          onClose={(form) => (form ? void start(form) : setState("idle"))}
        >
          {children}
        </Confirmation>
      )}
    </>
  );
}

interface ConfirmationProps {
  title?: string;
  label: string;
  children: ComponentChildren;
  /** Gets the fields if the user has confirmed. */
  onClose: (form?: FormData) => void;
}

function Confirmation({ title, label, children, onClose }: ConfirmationProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useEffect(() => dialog.current?.showModal(), []);

  function closed(): void {
    const form = dialog.current?.querySelector("form");
    onClose(form && dialog.current?.returnValue === "yes" ? new FormData(form) : undefined);
  }

  return (
    <dialog ref={dialog} aria-labelledby={id} onClose={closed}>
      <form method="dialog">
        <h2 id={id}>{title}</h2>
        {children}
        <div class="buttons">
          <button type="button" onClick={() => dialog.current?.close()}>
            Back
          </button>
          <button class="primary" value="yes">
            {label}
          </button>
        </div>
      </form>
    </dialog>
  );
}
