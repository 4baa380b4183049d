// A private chat. `useChat` holds its messages, and the transport keeps them equal to the table.

import { useChat } from "@ai-sdk/react";
import { lastAssistantMessageIsCompleteWithApprovalResponses, type UIMessage } from "ai";
import { textOf, type Client } from "duetdb";
import { DuetChatTransport } from "duetdb/ai";
import { useLiveRows } from "duetdb/react";
import { Fragment, useEffect, useMemo, useRef, useState, type ReactNode } from "react";

import { TABLES, type Message } from "../src/shared.js";
import { hasEarlier, touchChat } from "./chats.js";
import { Composer, focusComposer } from "./composer.js";
import { Answer, Question } from "./exchange.js";

interface Props {
  db: Client;
  chatId: string;
}

/** The metadata of an answer that is not complete. */
interface Ending {
  error?: string | null;
  stopped?: true;
  finishReason?: string;
}

/** A chat opens with this many questions, and shows as many more at each request. */
const PAGE_QUESTIONS = 50;
/** The largest `last` of the transport. Beyond it, the page loads the whole chat. */
const LAST_MAX = 1000;
/** The shortest time between two renderings of a growing answer. */
const RENDER_MS = 50;
const SUGGESTIONS = [
  "Compare three sorting algorithms in a table",
  "Write a function in Python that reverses a text",
  "todo: Buy milk",
];

function isWaiting(message: UIMessage | undefined): boolean {
  return message?.parts.some((it) => "state" in it && it.state === "approval-requested") ?? false;
}

export function Conversation({ db, chatId }: Props): ReactNode {
  const transport = useMemo(() => new DuetChatTransport(db, TABLES), [db]);
  const chat = useChat({
    id: chatId,
    transport,
    throttle: RENDER_MS,
    sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses,
  });
  const { messages, status, setMessages, resumeStream } = chat;
  const [problem, setProblem] = useState("");
  const scroller = useRef<HTMLDivElement>(null);
  // This also loads the history, and resumes an unfinished answer.
  useEffect(() => {
    const onError = (error: unknown): void => setProblem((error as Error).message);
    return transport.watch(chatId, { setMessages, resumeStream, last: PAGE_QUESTIONS, onError });
  }, [transport, chatId, setMessages, resumeStream]);
  const latest = useLiveRows<Message>(db, TABLES.messages, { where: { chat_id: chatId }, last: 1 });
  const isEmpty = latest.status === "live" && latest.rows.length === 0 && messages.length === 0;
  const isStreaming = status === "submitted" || status === "streaming";
  const isBusy = isStreaming || isWaiting(messages.at(-1));
  const questions = messages.filter(({ role }) => role === "user");
  const canShowEarlier = useHasEarlier(db, chatId, messages);

  function run(action: Promise<void>): void {
    setProblem("");
    action.catch((error: Error) => setProblem(error.message));
  }

  /** Lists the chat, and then starts a request of `useChat`. */
  async function ask(title: string, request: () => Promise<void>): Promise<void> {
    await touchChat(db, chatId, title);
    focusComposer();
    // `useChat` reads one answer at a time. The worker still completes the previous one.
    await chat.stop();
    run(request());
    // In a reversed column, this is the end.
    scroller.current?.scrollTo({ top: 0 });
  }

  function send(text: string, file?: File): Promise<void> {
    const picked = new DataTransfer();
    if (file) picked.items.add(file);
    return ask(text || file!.name, () => chat.sendMessage({ text, files: picked.files }));
  }

  function edit(question: UIMessage, next: UIMessage | undefined, text: string): Promise<void> {
    const files = question.parts.filter(({ type }) => type === "file");
    return ask(text, () => {
      // The question may have got the id of its row since it was rendered.
      let { id: messageId } = question;
      setMessages((all) => {
        const before = all[all.findIndex(({ id }) => id === next?.id) - 1];
        if (before?.role === "user") messageId = before.id;
        return all;
      });
      const parts = [...files, { type: "text" as const, text }];
      return chat.sendMessage({ messageId, parts, metadata: question.metadata });
    });
  }

  function respond(id: string, approved: boolean): void {
    focusComposer();
    void chat.addToolApprovalResponse({ id, approved });
  }

  async function showEarlier(): Promise<void> {
    const last = questions.length + PAGE_QUESTIONS;
    const stored = await transport.history(chatId, last <= LAST_MAX ? { last } : {});
    setMessages((shown) => {
      const first = stored.findIndex(({ id }) => id === shown[0]?.id);
      return [...stored.slice(0, Math.max(first, 0)), ...shown];
    });
  }

  /** Returns the answer at a position, which is empty if that has a question. */
  function answer(at: number, message: UIMessage): ReactNode {
    const { id, role, metadata } = message;
    const isLast = at === messages.length - 1;
    const { error, stopped, finishReason } = (metadata ?? {}) as Ending;
    const row = latest.rows.find((it) => it.id === id);
    // The error of `useChat` can be that of another question.
    const isWhole = row?.reply_to && !row.ui_message?.unfinished;
    const asked = questions.at(-1);
    // An earlier answer has no such button, because that would delete all messages after it.
    const regenerate = (): void => run(ask(textOf(asked!), () => chat.regenerate()));
    return (
      <Answer
        message={role === "user" ? { ...message, parts: [] } : message}
        isBusy={isLast && isBusy}
        isStopped={stopped === true}
        finishReason={finishReason}
        error={error ?? (isLast && !isWhole ? chat.error?.message : undefined)}
        onRespond={respond}
        onRegenerate={isLast && asked ? regenerate : undefined}
      />
    );
  }

  return (
    <>
      <div className="scroll" ref={scroller}>
        <div className="conversation" role="log">
          {isEmpty && <Welcome onPick={(text) => run(send(text))} />}
          {canShowEarlier && (
            <button className="earlier" disabled={isStreaming} onClick={() => run(showEarlier())}>
              Show earlier
            </button>
          )}
          {messages.map((message, at) => {
            const next = messages[at + 1];
            const isQuestion = message.role === "user";
            const isAnswered = isQuestion && next?.role === "assistant";
            // A new question later gets the id of its row, but the id of its answer stays.
            return (
              <Fragment key={isAnswered ? `before ${next.id}` : message.id}>
                {isQuestion && (
                  <Question {...{ db, message }} onEdit={(text) => edit(message, next, text)} />
                )}
                {!isAnswered && answer(at, message)}
              </Fragment>
            );
          })}
          {problem && <p role="alert">{problem}</p>}
        </div>
      </div>
      <Composer onSend={send} onStop={isBusy ? () => transport.stop(chatId) : undefined} />
    </>
  );
}

/** Returns true if the chat has questions before these messages. */
function useHasEarlier(db: Client, chatId: string, messages: UIMessage[]): boolean {
  const first = messages.length >= PAGE_QUESTIONS ? messages[0]?.id : undefined;
  const [known, setKnown] = useState<Record<string, boolean>>({});
  useEffect(() => {
    if (first === undefined) return;
    // After a failure, the button stays. Its own request then shows the error.
    void hasEarlier(db, chatId, first)
      .catch(() => true)
      .then((has) => setKnown((all) => ({ ...all, [first]: has })));
  }, [db, chatId, first]);
  return first !== undefined && known[first] === true;
}

function Welcome({ onPick }: { onPick: (text: string) => void }): ReactNode {
  return (
    <div className="empty">
      <h2>How can I help?</h2>
      <p>An answer goes on if you reload or close the page.</p>
      {SUGGESTIONS.map((text) => (
        <button key={text} onClick={() => onPick(text)}>
          {text}
        </button>
      ))}
    </div>
  );
}
