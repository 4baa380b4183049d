// The parts of an answer: its text, the model's reasoning, and the calls of tools.

import type { DynamicToolUIPart, ToolUIPart, UIMessage } from "ai";
import { useState, type ReactNode } from "react";

/** Sends the user's response to a request for approval. */
type Respond = (id: string, approved: boolean) => Promise<void>;

interface Props {
  parts: UIMessage["parts"];
  /** Given while a job can get the response. */
  onRespond?: Respond;
}

const STATES = {
  "input-streaming": "Preparing",
  "input-available": "Preparing",
  "approval-requested": "Needs your approval",
  "approval-responded": "Continuing",
  "output-available": "Done",
  "output-error": "Failed",
  "output-denied": "Denied",
};

export function Parts({ parts, onRespond }: Props): ReactNode {
  return parts.map((part, at) => {
    if (part.type === "text") return <p key={at}>{part.text}</p>;
    if ("toolCallId" in part) return <Call key={at + part.toolCallId} {...{ part, onRespond }} />;
    if (part.type !== "reasoning") return null;
    return (
      <details key={at}>
        <summary>Reasoning</summary>
        <p>{part.text}</p>
      </details>
    );
  });
}

function Call(props: { part: ToolUIPart | DynamicToolUIPart; onRespond?: Respond }): ReactNode {
  const { part, onRespond } = props;
  const [answered, setAnswered] = useState<string>();
  const [problem, setProblem] = useState("");
  const name = "toolName" in part ? part.toolName : part.type.slice("tool-".length);
  const id = part.state === "approval-requested" ? part.approval.id : undefined;

  function respond(approved: boolean): void {
    if (id === undefined) return;
    setAnswered(id);
    setProblem("");
    onRespond?.(id, approved).catch((error: Error) => {
      setAnswered(undefined);
      setProblem(error.message);
    });
  }

  return (
    <div className="call" role="group" aria-label={name}>
      <code>
        {name} {JSON.stringify(part.input)}
      </code>
      <small>{id !== undefined && !onRespond ? "Not run" : STATES[part.state]}</small>
      {id !== undefined && onRespond && (
        <>
          <button disabled={answered === id} onClick={() => respond(false)}>
            Deny
          </button>
          <button className="primary" disabled={answered === id} onClick={() => respond(true)}>
            Approve
          </button>
        </>
      )}
      {problem && <small role="alert">{problem}</small>}
    </div>
  );
}
