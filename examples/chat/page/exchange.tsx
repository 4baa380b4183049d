// A question and its answer.

import type { UIMessage } from "ai";
import { currentAnswer, currentMessage, type Client, type FileCell, type TokenRow } from "duetdb";
import { useLiveRows } from "duetdb/react";
import { useEffect, useState, type ReactNode } from "react";

import { isFinal, type Message } from "../src/shared.js";
import { Parts } from "./parts.js";

interface Props {
  db: Client;
  question: Message;
  answer: Message | undefined;
  isLast: boolean;
}

interface StreamedProps {
  db: Client;
  table: string;
  where: { question: string; room?: string };
}

const PREVIEW_MAX_BYTES = 10_000_000;

export function Exchange(props: Props): ReactNode {
  const { db, question, answer, isLast } = props;
  const isStopped = answer && isFinal(answer) ? answer.stopped : question.stopped;
  const parts = answer?.ui_message?.parts ?? [{ type: "text", text: answer?.body ?? "" }];
  // After a stop, the tokens stay in view until the worker has stored them.
  const isStreamed = !isFinal(answer) && (!isStopped || isLast);
  return (
    <>
      <article className="question">
        {question.attachment && <Attachment db={db} file={question.attachment} />}
        {question.body && <p>{question.body}</p>}
      </article>
      <article className="answer" aria-busy={!isFinal(answer) && !isStopped}>
        {isStreamed ? <Unfinished {...props} /> : <Parts parts={parts} />}
        {isStopped && <small>Stopped</small>}
        {answer?.error && <small role="alert">No answer: {answer.error}</small>}
      </article>
    </>
  );
}

/** Shows an answer that grows, or that waits for the user's approval. */
function Unfinished({ db, question, answer }: Props): ReactNode {
  const where = { question: question.id };
  const { rows, error } = useLiveRows<TokenRow>(db, "chat.tokens", { where });
  const { parts } = currentMessage<UIMessage>(rows, question.id, answer?.ui_message);

  // The name binds the response to its request, so that it can approve nothing else.
  async function respond(id: string, approved: boolean): Promise<void> {
    const reached = await db.signal("chat.questions", question.chat_id, `approval:${id}`, {
      approved,
    });
    if (reached === 0) throw new Error("The agent no longer waits for this.");
  }

  return (
    <>
      <Parts parts={parts} onRespond={question.stopped ? undefined : respond} />
      {parts.every(({ type }) => type === "step-start") && <p />}
      {error && <small role="alert">{error.message}</small>}
    </>
  );
}

/** Shows as much of a text as the worker has streamed. */
export function Streamed({ db, table, where }: StreamedProps): ReactNode {
  const { rows, error } = useLiveRows<TokenRow>(db, table, { where });
  return (
    <>
      <p>{currentAnswer(rows, where.question)}</p>
      {error && <small role="alert">{error.message}</small>}
    </>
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
