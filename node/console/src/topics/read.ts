// Reads a page of messages by their offsets, so its time does not depend on the size of the topic.

import { DuetError, type Client } from "duetdb";

import { ranges, sum, type Place } from "./load";

export interface Message extends Place {
  /** Missing, like the payload, if only the history knows the message. */
  op?: string;
  /** In Base64. */
  payload?: string;
  key?: string | null;
  user?: string | null;
  writer?: string;
  timestamp_ms: number;
  /** The log index of its commit. */
  index?: number;
  traceparent?: string | null;
  dead_letter?: Place & { group_id: string; deliveries: number; error?: string | null };
}

/** An empty text matches every message. */
export interface Filter {
  user: string;
  key: string;
}

/** The messages from `from` to before `end` of each partition, newest first. */
export interface Page {
  from: number[];
  end: number[];
  messages: Message[];
  hasOlder: boolean;
}

export const PAGE_MESSAGES = 25;
/** The number of offsets after which the search for a page ends. */
const SEARCHED_OFFSETS = 2_000;
/** A browser has six connections to a node, and other parts of the page need some. */
const PARALLEL_READS = 4;

/** Returns the owner of a message's row, or else its writer. */
export const author = (message: Message): string => message.user ?? message.writer ?? "";

/** Sorts messages, newest first. Several commits can have the same millisecond. */
export function byAge(a: Message, b: Message): number {
  return b.timestamp_ms - a.timestamp_ms || (b.index ?? 0) - (a.index ?? 0) || b.offset - a.offset;
}

/** Works like `map`, with a few calls at a time. */
export async function inTurns<T, R>(all: T[], call: (each: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  for (let at = 0; at < all.length; at += PARALLEL_READS) {
    results.push(...(await Promise.all(all.slice(at, at + PARALLEL_READS).map(call))));
  }
  return results;
}

/** Returns the messages from a place to before the offset `end`. */
async function read(db: Client, from: Place, end: number, signal: AbortSignal): Promise<Message[]> {
  type Batch = { messages: Message[]; next_offset: number };
  const path = `/v1/api/topics/${encodeURIComponent(from.topic_id)}/messages`;
  const messages: Message[] = [];
  // A response with large payloads has fewer messages than were asked for.
  for (let at = from.offset; at < end;) {
    const query = `partition=${from.partition_id}&from=${at}&limit=${end - at}`;
    const batch = await db.request<Batch>(`${path}?${query}`, { signal });
    messages.push(...batch.messages.filter((message) => message.offset < end));
    at = batch.next_offset > at ? batch.next_offset : end;
  }
  return messages;
}

/** Returns a message, unless it was removed or is hidden from the user. */
export async function readOne(
  db: Client,
  place: Place,
  signal: AbortSignal,
): Promise<Message | undefined> {
  try {
    return (await read(db, place, place.offset + 1, signal))[0];
  } catch (error) {
    if (error instanceof DuetError && error.code === "OFFSET_OUT_OF_RANGE") return undefined;
    throw error;
  }
}

/** A partition that is read backwards. `unused` has its messages from `offset` on. */
interface Cursor extends Place {
  earliest: number;
  unused: Message[];
}

/** Reads the pages of some partitions of a topic. */
export class Reader {
  #last?: Page;

  constructor(
    private readonly db: Client,
    private readonly topic: string,
    private readonly partitions: number[],
    private readonly filter?: Filter,
  ) {}

  /** Returns the page that ends before these offsets, or without them the newest. */
  async page(before: number[], signal: AbortSignal): Promise<Page> {
    const { db, topic: topic_id } = this;
    const all = this.partitions.map((partition_id) => ({ topic_id, partition_id }));
    const found = (await ranges(db, all, signal)).get(topic_id);
    const cursors = all.map((partition, at): Cursor => {
      const { earliest = 0, next = 0 } = found?.[partition.partition_id] ?? {};
      const lowest = all.length === 1 ? earliest + 1 : earliest;
      const offset = Math.min(Math.max(before[at] ?? next, lowest), next);
      return { ...partition, offset, earliest, unused: [] };
    });
    const end = cursors.map((cursor) => cursor.offset);
    if (this.#last?.end.join() === end.join()) return this.#last;
    const messages = await this.#merge(cursors, signal);
    const from = cursors.map(({ unused, offset }) => (unused.at(-1)?.offset ?? offset - 1) + 1);
    const hasOlder = cursors.some((each) => each.unused.length > 0 || each.offset > each.earliest);
    return (this.#last = { from, end, messages, hasOlder });
  }

  /** Takes the newest message of any partition, until the page is full or the search is long. */
  async #merge(cursors: Cursor[], signal: AbortSignal): Promise<Message[]> {
    const { user = "", key = "" } = this.filter ?? {};
    const step = Math.ceil((this.filter ? SEARCHED_OFFSETS / 4 : PAGE_MESSAGES) / cursors.length);
    const position = (): number => sum(cursors.map((each) => each.offset + each.unused.length));
    const [first, messages] = [position(), [] as Message[]];
    while (messages.length < PAGE_MESSAGES && first - position() < SEARCHED_OFFSETS) {
      const empty = cursors.filter((each) => !each.unused.length && each.offset > each.earliest);
      await inTurns(empty, async (cursor) => {
        const end = cursor.offset;
        // Offsets without messages that the user may read are passed in growing steps.
        const size = Math.max(step, Math.floor((first - position()) / cursors.length));
        cursor.offset = Math.max(cursor.earliest, end - size);
        cursor.unused = await read(this.db, cursor, end, signal);
      });
      if (empty.length > 0) continue;
      const [message] = cursors.flatMap((each) => each.unused.slice(-1)).sort(byAge);
      if (!message) break;
      cursors.find((each) => each.partition_id === message.partition_id)?.unused.pop();
      if ((!user || author(message) === user) && (!key || message.key === key)) {
        messages.push(message);
      }
    }
    return messages;
  }
}

export function decoded(payload: string): string {
  return new TextDecoder().decode(Uint8Array.from(atob(payload), (byte) => byte.charCodeAt(0)));
}

/** Indents JSON, and keeps the digits of its numbers. Returns other texts as they are. */
export function indented(text: string): string {
  const { rawJSON } = JSON as JSON & { rawJSON: (source?: string) => unknown };
  const exact = (_: string, value: unknown, context?: { source: string }): unknown =>
    typeof value === "number" ? rawJSON(context?.source) : value;
  try {
    return JSON.stringify(JSON.parse(text, exact), null, 2);
  } catch {
    return text;
  }
}
