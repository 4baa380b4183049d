// The page of the fault test: the object behind `useChat`. Each line of the input is a command with
// its argument, and gets one line of output.

import { createInterface } from "node:readline";

import { Chat } from "@ai-sdk/react";
import { lastAssistantMessageIsCompleteWithApprovalResponses as sendAutomaticallyWhen } from "ai";
import { Client } from "duetdb";
import { DuetChatTransport } from "duetdb/ai";

const [namespace, password] = process.argv.slice(2);
const db = new Client(process.env.DUET_URL.split(","), { user: namespace, password, namespace });
const connect = () => new DuetChatTransport(db, { messages: "messages", tokens: "tokens" });
const transport = connect();
let chat;

const commands = {
  open: (id) => void (chat = new Chat({ id, transport, sendAutomaticallyWhen })),
  send: (text) => void chat.sendMessage({ text }),
  approve: (id) => void chat.addToolApprovalResponse({ id, approved: true }),
  stop: () => transport.stop(chat.id),
  resume: () => chat.resumeStream(),
  state: () => ({ status: chat.status, error: chat.error?.message, messages: chat.messages }),
  reload: () => connect().history(chat.id),
};
for await (const line of createInterface({ input: process.stdin })) {
  const [command, argument] = JSON.parse(line);
  console.log(JSON.stringify((await commands[command](argument)) ?? null));
}
process.exit();
