// A question and its answer.

import type { UIMessage } from "ai";
import { textOf, type Client, type FileCell } from "duetdb";
import { Pencil, RefreshCw } from "lucide-react";
import { useEffect, useRef, useState, type KeyboardEvent, type ReactNode } from "react";
import { flushSync } from "react-dom";

import { CopyButton, IconButton, isSubmit } from "./controls.js";
import { Parts, type Respond } from "./parts.js";

interface QuestionProps {
  db: Client;
  message: UIMessage;
  onEdit: (text: string) => Promise<void>;
}

interface AnswerProps {
  message: UIMessage;
  isBusy: boolean;
  isStopped: boolean;
  finishReason: string | undefined;
  error: string | undefined;
  onRespond: Respond;
  onRegenerate: (() => void) | undefined;
}

interface EditorProps {
  text: string;
  onSave: (text: string) => Promise<void>;
  onCancel: () => void;
}

const PREVIEW_MAX_BYTES = 10_000_000;

export function Question({ db, message, onEdit }: QuestionProps): ReactNode {
  const [isEditing, setEditing] = useState(false);
  const editButton = useRef<HTMLButtonElement>(null);
  const file = (message.metadata as { attachment?: FileCell | null } | undefined)?.attachment;
  const sent = message.parts.find((part) => part.type === "file");
  const text = textOf(message);

  function cancel(): void {
    flushSync(() => setEditing(false));
    editButton.current?.focus();
  }

  const save = (draft: string): Promise<void> => onEdit(draft).then(() => setEditing(false));
  if (isEditing) return <Editor text={text} onSave={save} onCancel={cancel} />;
  return (
    <article className="question">
      {file ? (
        <Attachment key={file.sha256} db={db} file={file} />
      ) : (
        sent && <small>{sent.filename}</small>
      )}
      {text && <p>{text}</p>}
      <div className="tools">
        {text && <CopyButton label="Copy" text={() => text} />}
        <IconButton ref={editButton} label="Edit" icon={Pencil} onClick={() => setEditing(true)} />
      </div>
    </article>
  );
}

function Editor({ text, onSave, onCancel }: EditorProps): ReactNode {
  const [draft, setDraft] = useState(text);
  const [isSaving, setSaving] = useState(false);
  const [problem, setProblem] = useState("");
  const canSave = !isSaving && draft.trim() !== "";

  function save(): void {
    setSaving(true);
    void onSave(draft.trim())
      .catch((error: Error) => setProblem(error.message))
      .finally(() => setSaving(false));
  }

  function onKeyDown(event: KeyboardEvent): void {
    if (event.key === "Escape") onCancel();
    if (!isSubmit(event)) return;
    event.preventDefault();
    if (canSave) save();
  }

  return (
    <div className="composer editor">
      <textarea
        aria-label="Question"
        value={draft}
        onChange={(event) => setDraft(event.target.value)}
        onFocus={({ target }) => target.setSelectionRange(draft.length, draft.length)}
        onKeyDown={onKeyDown}
        autoFocus
      />
      {problem && <p role="alert">{problem}</p>}
      <div className="choices">
        <small className="gap">Saving replaces everything after this question.</small>
        <button onClick={onCancel}>Cancel</button>
        <button className="primary" disabled={!canSave} onClick={save}>
          Save
        </button>
      </div>
    </div>
  );
}

export function Answer(props: AnswerProps): ReactNode {
  const { message, isBusy, isStopped, finishReason, error, onRespond, onRegenerate } = props;
  const { parts } = message;
  const text = textOf(message);
  return (
    <article className="answer" aria-busy={isBusy}>
      <Parts parts={parts} onRespond={onRespond} />
      {isBusy && parts.every(({ type }) => type === "step-start") && <p />}
      {isStopped && <small>Stopped</small>}
      {finishReason && <small>The answer may be incomplete ({finishReason})</small>}
      {error && <small role="alert">No answer: {error}</small>}
      <div className="tools">
        {!isBusy && text && <CopyButton label="Copy" text={() => text} />}
        {!isBusy && onRegenerate && (
          <IconButton label="Regenerate" icon={RefreshCw} onClick={onRegenerate} />
        )}
      </div>
    </article>
  );
}

function Attachment({ db, ...props }: { db: Client; file: FileCell }): ReactNode {
  // Each change of the chat brings an equal object, which must not start another download.
  const [file] = useState(props.file);
  const [preview, setPreview] = useState<string>();
  const [problem, setProblem] = useState("");

  useEffect(() => {
    // An SVG could run scripts if it were opened in a tab of its own.
    if (!/^image\/(png|jpeg|gif|webp)$/.test(file.mime) || file.size > PREVIEW_MAX_BYTES) return;
    const url = db.download("chat.messages", file).then((content) => URL.createObjectURL(content));
    // Without a preview, the button still downloads the file.
    url.then(setPreview, () => setPreview(undefined));
    return () =>
      void url.then(
        (made) => URL.revokeObjectURL(made),
        () => undefined,
      );
  }, [db, file]);

  async function save(): Promise<void> {
    const content = await db.download("chat.messages", file);
    const href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
    Object.assign(document.createElement("a"), { href, download: file.name }).click();
    URL.revokeObjectURL(href);
  }

  return (
    <>
      {preview && <img src={preview} alt={file.name} />}
      <button
        className="file"
        onClick={() => void save().catch((error: Error) => setProblem(error.message))}
      >
        {file.name} <small>{Math.ceil(file.size / 1024)} KiB</small>
      </button>
      {problem && <small role="alert">{problem}</small>}
    </>
  );
}
