// The field in which the user writes a question.

import { ArrowUp, Paperclip, Square } from "lucide-react";
import { useEffect, useRef, useState, type KeyboardEvent, type ReactNode } from "react";

import { IconButton, isSubmit } from "./controls.js";

interface Props {
  onSend: (body: string, file: File | undefined) => Promise<void>;
  /** Given while an answer is missing. */
  onStop?: () => Promise<void>;
  takesFiles?: boolean;
}

const FIELD_ID = "message";

/** Moves the focus to the field, except on a touch screen, whose keyboard would cover the chat. */
export function focusComposer(): void {
  if (!matchMedia("(pointer: coarse)").matches) document.getElementById(FIELD_ID)?.focus();
}

export function Composer({ onSend, onStop, takesFiles = true }: Props): ReactNode {
  const [body, setBody] = useState("");
  const [file, setFile] = useState<File>();
  const [isSending, setSending] = useState(false);
  const [problem, setProblem] = useState("");
  const picker = useRef<HTMLInputElement>(null);
  const canSend = !isSending && Boolean(body.trim() || file);
  useEffect(focusComposer, []);

  function run(action: () => Promise<void>): void {
    // The pressed button is about to be disabled or removed, and would lose the focus.
    focusComposer();
    setProblem("");
    action().catch((error: Error) => setProblem(error.message));
  }

  // The text stays in the field if `onSend` fails.
  async function send(): Promise<void> {
    setSending(true);
    await onSend(body.trim(), file).finally(() => setSending(false));
    setBody("");
    setFile(undefined);
  }

  function onKeyDown(event: KeyboardEvent): void {
    if (!isSubmit(event)) return;
    event.preventDefault();
    if (canSend) run(send);
  }

  return (
    <div className="composer">
      {problem && <p role="alert">{problem}</p>}
      <textarea
        id={FIELD_ID}
        aria-label="Message"
        placeholder="Write a message"
        rows={1}
        value={body}
        readOnly={isSending}
        onChange={(event) => setBody(event.target.value)}
        onKeyDown={onKeyDown}
      />
      <div className="actions">
        <input
          ref={picker}
          type="file"
          hidden
          onChange={({ target }) => {
            setFile(target.files?.[0]);
            target.value = "";
          }}
        />
        {takesFiles && (
          <IconButton
            label="Attach a file"
            icon={Paperclip}
            onClick={() => picker.current?.click()}
          />
        )}
        {file && (
          <button className="file" title="Remove" onClick={() => setFile(undefined)}>
            {file.name} ×
          </button>
        )}
        <span className="gap" />
        {onStop && (
          <IconButton label="Stop" icon={Square} className="stop" onClick={() => run(onStop)} />
        )}
        <IconButton
          label="Send"
          icon={ArrowUp}
          className="primary"
          disabled={!canSend}
          onClick={() => run(send)}
        />
      </div>
    </div>
  );
}
