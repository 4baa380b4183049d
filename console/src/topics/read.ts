// Reads a page of messages by their offsets, so its time does not depend on the size of the topic.

import type { Client } from "duetdb";

import { ranges } from "./load";

export interface Message {
  partition_id: number;
  offset: number;
  op: string;
  /** In Base64. */
  payload: string;
  key?: string | null;
  user?: string;
  timestamp_ms: number;
  dead_letter?: { topic_id: string; group_id: string; deliveries: number; error?: string | null };
}

/** The messages from `from` to before `end`, newest first. */
export interface Page {
  from: number;
  end: number;
  messages: Message[];
}

export const PAGE_MESSAGES = 25;

interface Batch {
  messages: Message[];
  next_offset: number;
}

/** Reads the pages of one partition. */
export class Reader {
  #last?: Page;

  constructor(
    private readonly db: Client,
    private readonly topic: string,
    private readonly partition: number,
  ) {}

  /** Returns the page that ends before the offset `before`. */
  async page(before: number, signal: AbortSignal): Promise<Page> {
    const { db, topic, partition } = this;
    const found = await ranges(db, [{ topic_id: topic, partition_id: partition }], signal);
    const { earliest = 0, next = 0 } = found.get(topic)?.[partition] ?? {};
    const end = Math.min(Math.max(before, earliest + 1), next);
    const from = Math.max(earliest, end - PAGE_MESSAGES);
    if (this.#last?.from === from && this.#last.end === end) return this.#last;
    const messages: Message[] = [];
    // A response with large payloads has fewer messages than were asked for.
    for (let at = from; at < end;) {
      const batch = await this.#read(`from=${at}&limit=${end - at}`, signal);
      messages.push(...batch.messages.filter((message) => message.offset < end));
      at = batch.next_offset > at ? batch.next_offset : end;
    }
    return (this.#last = { from, end, messages: messages.reverse() });
  }

  /** Returns the newest page. After the first, it waits for some seconds until there is another. */
  async nextPage(signal: AbortSignal): Promise<Page> {
    const last = this.#last;
    this.#last = undefined;
    if (last) await this.#read(`from=${last.end}&limit=1&wait_ms=3000`, signal);
    this.#last = last;
    return this.page(Infinity, signal);
  }

  #read(query: string, signal: AbortSignal): Promise<Batch> {
    const path = `/v1/api/topics/${encodeURIComponent(this.topic)}/messages`;
    return this.db.request(`${path}?partition=${this.partition}&${query}`, { signal });
  }
}

export function decoded(payload: string): string {
  return new TextDecoder().decode(Uint8Array.from(atob(payload), (byte) => byte.charCodeAt(0)));
}

/** Indents JSON, and keeps the digits of its numbers. Returns other texts as they are. */
export function indented(text: string): string {
  const { rawJSON } = JSON as { rawJSON?: (source: string) => unknown };
  if (!rawJSON) return text;
  const exact = (_: string, value: unknown, context?: { source?: string }): unknown =>
    typeof value === "number" ? rawJSON(context?.source ?? String(value)) : value;
  try {
    return JSON.stringify(JSON.parse(text, exact), null, 2);
  } catch {
    return text;
  }
}
