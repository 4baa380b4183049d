// The parts of an answer: its text, the model's reasoning, and the calls of tools.

import type { DynamicToolUIPart, ToolUIPart, UIMessage } from "ai";
import { Wrench } from "lucide-react";
import { Fragment, type ReactNode } from "react";

import { Markdown } from "./markdown.js";

/** Sends the user's response to a request for approval. */
export type Respond = (id: string, approved: boolean) => void;

interface Props {
  parts: UIMessage["parts"];
  onRespond: Respond;
}

const STATES = {
  "input-streaming": "Preparing",
  "input-available": "Running",
  "approval-requested": "Needs your approval",
  "approval-responded": "Continuing",
  "output-available": "Done",
  "output-error": "Failed",
  "output-denied": "Denied",
};

export function Parts({ parts, onRespond }: Props): ReactNode {
  return parts.map((part, at) => {
    if ("toolCallId" in part) return <Call key={at + part.toolCallId} {...{ part, onRespond }} />;
    if (part.type !== "text" && part.type !== "reasoning") return null;
    const isGrowing = part.state === "streaming";
    const text = <Markdown key={at} text={part.text} isGrowing={isGrowing} />;
    if (part.type === "text") return text;
    return (
      <details key={at} className="reasoning">
        <summary>{isGrowing && at === parts.length - 1 ? "Reasoning…" : "Reasoning"}</summary>
        {text}
      </details>
    );
  });
}

/** The card of any tool. To give a tool a card of its own, return that here for its `name`. */
function Call(props: { part: ToolUIPart | DynamicToolUIPart; onRespond: Respond }): ReactNode {
  const { part, onRespond } = props;
  const name = "toolName" in part ? part.toolName : part.type.slice("tool-".length);
  const id = part.state === "approval-requested" ? part.approval.id : undefined;

  return (
    <div className="call" role="group" aria-label={name}>
      <div className="head">
        <Wrench aria-hidden />
        <strong>{name.replaceAll("_", " ")}</strong>
        <span className={`badge ${part.state}`}>{STATES[part.state]}</span>
      </div>
      {part.input !== undefined && <Value value={part.input} />}
      {part.state === "output-available" && <Value value={{ result: part.output }} />}
      {part.state === "output-error" && <Value value={{ error: part.errorText }} />}
      {id !== undefined && (
        <div className="choices">
          <button onClick={() => onRespond(id, false)}>Deny</button>
          <button className="primary" onClick={() => onRespond(id, true)}>
            Approve
          </button>
        </div>
      )}
    </div>
  );
}

/** Shows JSON as fields and lists. Below the first levels, it stays JSON. */
function Value({ value, levels = 4 }: { value: unknown; levels?: number }): ReactNode {
  if (typeof value === "string") return value;
  if (typeof value !== "object" || value === null || levels === 0) return JSON.stringify(value);
  const inner = (item: unknown): ReactNode => <Value value={item} levels={levels - 1} />;
  if (Array.isArray(value)) {
    return (
      <ul>
        {value.map((item, at) => (
          <li key={at}>{inner(item)}</li>
        ))}
      </ul>
    );
  }
  return (
    <dl>
      {Object.entries(value).map(([key, item]) => (
        <Fragment key={key}>
          <dt>{key}</dt>
          <dd>{inner(item)}</dd>
        </Fragment>
      ))}
    </dl>
  );
}
