// A question and its answer.

import type { UIMessage } from "ai";
import { textOf, type Client, type FileCell } from "duetdb";
import { useEffect, useState, type ReactNode } from "react";

import { Parts, type Respond } from "./parts.js";

interface QuestionProps {
  db: Client;
  message: UIMessage;
  file: FileCell | null | undefined;
}

interface AnswerProps {
  parts: UIMessage["parts"];
  isBusy: boolean;
  isStopped: boolean;
  finishReason: string | undefined;
  error: string | undefined;
  onRespond: Respond;
}

const PREVIEW_MAX_BYTES = 10_000_000;

export function Question({ db, message, file }: QuestionProps): ReactNode {
  const sent = message.parts.find((part) => part.type === "file");
  const text = textOf(message);
  return (
    <article className="question">
      {file ? <Attachment db={db} file={file} /> : sent && <small>{sent.filename}</small>}
      {text && <p>{text}</p>}
    </article>
  );
}

export function Answer({
  parts,
  isBusy,
  isStopped,
  finishReason,
  error,
  onRespond,
}: AnswerProps): ReactNode {
  return (
    <article className="answer" aria-busy={isBusy}>
      <Parts parts={parts} onRespond={onRespond} />
      {isBusy && parts.every(({ type }) => type === "step-start") && <p />}
      {isStopped && <small>Stopped</small>}
      {finishReason && <small>The answer may be incomplete ({finishReason})</small>}
      {error && <small role="alert">No answer: {error}</small>}
    </article>
  );
}

function Attachment({ db, file }: { db: Client; file: FileCell }): ReactNode {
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
