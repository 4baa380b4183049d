// The parts of an answer: its text, the model's reasoning, and the calls of tools.

import type { DynamicToolUIPart, ToolUIPart, UIMessage } from "ai";
import type { ReactNode } from "react";

/** Sends the user's response to a request for approval. */
export type Respond = (id: string, approved: boolean) => void;

interface Props {
  parts: UIMessage["parts"];
  onRespond: Respond;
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

function Call(props: { part: ToolUIPart | DynamicToolUIPart; onRespond: Respond }): ReactNode {
  const { part, onRespond } = props;
  const name = "toolName" in part ? part.toolName : part.type.slice("tool-".length);
  const id = part.state === "approval-requested" ? part.approval.id : undefined;

  return (
    <div className="call" role="group" aria-label={name}>
      <code>
        {name} {JSON.stringify(part.input)}
      </code>
      <small>{STATES[part.state]}</small>
      {id !== undefined && (
        <>
          <button onClick={() => onRespond(id, false)}>Deny</button>
          <button className="primary" onClick={() => onRespond(id, true)}>
            Approve
          </button>
        </>
      )}
    </div>
  );
}
