// A private chat. `useChat` holds its messages, and the transport keeps them equal to the table.

import { useChat } from "@ai-sdk/react";
import { lastAssistantMessageIsCompleteWithApprovalResponses, type UIMessage } from "ai";
import type { Client } from "duetdb";
import { DuetChatTransport } from "duetdb/ai";
import { Fragment, useEffect, useMemo, type ReactNode } from "react";

import { TABLES, type Message } from "../src/shared.js";
import { Composer } from "./composer.js";
import { Answer, Question } from "./exchange.js";

interface Props {
  db: Client;
  chatId: string;
  /** The user's live rows. */
  rows: readonly Message[];
}

/** The metadata of an answer that is not complete. */
interface Ending {
  error?: string | null;
  stopped?: true;
  finishReason?: string;
}

function isWaiting(message: UIMessage | undefined): boolean {
  return message?.parts.some((it) => "state" in it && it.state === "approval-requested") ?? false;
}

export function Conversation({ db, chatId, rows }: Props): ReactNode {
  const transport = useMemo(() => new DuetChatTransport(db, TABLES), [db]);
  const chat = useChat({
    id: chatId,
    transport,
    sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses,
  });
  const { messages, status, setMessages, resumeStream } = chat;
  // This also loads the history, and resumes an unfinished answer.
  useEffect(
    () => transport.watch(chatId, { setMessages, resumeStream }),
    [transport, chatId, setMessages, resumeStream],
  );
  const isBusy = status === "submitted" || status === "streaming" || isWaiting(messages.at(-1));
  const stored = new Map(rows.map((row) => [row.id, row]));

  async function send(text: string, file: File | undefined): Promise<void> {
    const picked = new DataTransfer();
    if (file) picked.items.add(file);
    // `useChat` reads one answer at a time. The worker still completes the previous one.
    await chat.stop();
    void chat.sendMessage({ text, files: picked.files });
  }

  /** Returns the answer at a position, which is empty if that has a question. */
  function answer(at: number, { id, role, parts, metadata }: UIMessage): ReactNode {
    const isLast = at === messages.length - 1;
    const { error, stopped, finishReason } = (metadata ?? {}) as Ending;
    const row = stored.get(id);
    // The error of `useChat` can be that of another question.
    const isWhole = row?.reply_to && !row.ui_message?.unfinished;
    return (
      <Answer
        parts={role === "user" ? [] : parts}
        isBusy={isLast && isBusy}
        isStopped={stopped === true}
        finishReason={finishReason}
        error={error ?? (isLast && !isWhole ? chat.error?.message : undefined)}
        onRespond={(id, approved) => void chat.addToolApprovalResponse({ id, approved })}
      />
    );
  }

  return (
    <>
      <div className="scroll">
        <div className="conversation" role="log">
          {messages.length === 0 && (
            <p className="empty">
              Ask anything. Then reload the page during the answer: it goes on.
            </p>
          )}
          {messages.map((message, at) => {
            const isQuestion = message.role === "user";
            const file = stored.get(message.id)?.attachment;
            return (
              <Fragment key={message.id}>
                {isQuestion && <Question {...{ db, message, file }} />}
                {(!isQuestion || messages[at + 1]?.role !== "assistant") && answer(at, message)}
              </Fragment>
            );
          })}
        </div>
      </div>
      <Composer onSend={send} onStop={isBusy ? () => transport.stop(chatId) : undefined} />
    </>
  );
}
