// Gives each chat a title.

import { streamText, type LanguageModel } from "ai";
import type { Job } from "duetdb";

const INSTRUCTIONS =
  "Write a title of at most six words for a chat that begins with the user's message, " +
  "in the language of that message. Do not answer it. Reply with the title alone, as plain text.";

const QUESTION = `
  SELECT left(body, 2000) AS body FROM chat.messages AS question WHERE id = $1
  AND NOT EXISTS (SELECT 1 FROM chat.chats WHERE id = question.chat_id AND is_named)`;

// The user may rename or delete the chat while the model writes. A deleted chat has no question.
// The INSERT lists the chats whose questions have not come from the page.
const NAME = `
  INSERT INTO chat.chats AS stored (id, title, is_named)
  SELECT chat_id, left($2, 100), true FROM chat.messages WHERE id = $1
  ON CONFLICT (id) DO UPDATE SET title = excluded.title, is_named = true WHERE NOT stored.is_named`;

/** Returns the handler that names a question's chat with this model, unless it has a name. */
export function titles(model: LanguageModel): (job: Job<{ id: string }>) => Promise<void> {
  return async (job) => {
    const [question] = (await job.query<{ body: string }>(QUESTION, [job.row.id])).rows;
    if (!question?.body.trim()) return;
    // The consumer group repeats a failed attempt.
    const options = { model, instructions: INSTRUCTIONS, abortSignal: job.signal, maxRetries: 0 };
    let failure: Error | undefined;
    const onError = ({ error }: { error: unknown }): void => {
      failure = error instanceof Error ? error : new Error(JSON.stringify(error));
    };
    const result = streamText({ ...options, prompt: question.body, onError });
    // After an error within the stream, `text` has what came before it.
    await result.consumeStream();
    if (failure) throw failure;
    const title = titleIn(await result.text);
    if (title) job.write(NAME, [job.row.id, title]);
  };
}

/** Models like to add their reasoning, quotes, Markdown and further lines. */
function titleIn(text: string): string {
  const [line = ""] = text
    .replace(/^\s*<think>.*?<\/think>/s, "")
    .trim()
    .split("\n");
  return line.replace(/^[\s#*]+|[\s*]+$/g, "").replace(/^["“]([^"“”]*)["”]?$/, "$1");
}
