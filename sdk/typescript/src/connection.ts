// One stream of server-sent events, with the subscriptions that it was opened for.

import { createParser, type EventSourceMessage } from "eventsource-parser";

import type { Request } from "./request.js";
import type { Selection, Subscription } from "./subscription.js";

/** Returns a query as the parameters of a URL. */
export function parameters(selection: Selection): string {
  const given = Object.entries(selection).filter(([, value]) => value !== undefined);
  return new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
}

/** Subscriptions can leave a connection, but new ones need another. */
export class Connection {
  readonly end = new AbortController();
  readonly members: Set<Subscription>;
  /** The members that wait for `ready`. Closing the connection would throw their progress away. */
  readonly loading: Set<Subscription>;
  /** True if it still carries a subscription that has left, or if a member needs a new `ready`. */
  isOutdated = false;
  /** True while it is read only as fast as its one member takes its first rows. */
  isThrottled = false;

  constructor(readonly list: Subscription[]) {
    this.members = new Set(list);
    this.loading = new Set(list);
  }

  request(): Request {
    const [first, second] = this.list;
    if (first && !second) {
      const { table, selection, position } = first;
      const path = `/v1/api/tables/${encodeURIComponent(table)}/stream?${parameters(selection)}`;
      return { path, headers: position ? { "Last-Event-ID": position } : {} };
    }
    const subscriptions = this.list.map(({ table, selection, position }) => {
      return { table, ...selection, last_event_id: position };
    });
    const together = this.list.flatMap(({ isTogether }, at) => (isTogether ? [at] : []));
    const query = together.length > 1 ? `?together=${together.join(",")}` : "";
    return { path: `/v1/api/tables/stream${query}`, body: { subscriptions } };
  }

  /** Removes these subscriptions, and returns those that were members. The last one closes it. */
  remove(subscriptions: Iterable<Subscription> = this.list): Subscription[] {
    const removed = [...subscriptions].filter((each) => this.members.delete(each));
    for (const each of removed) this.loading.delete(each);
    if (this.members.size === 0) this.end.abort();
    return removed;
  }
}

/** Yields the server-sent events of each chunk. Ends when the connection ends or breaks. */
export async function* events(
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<EventSourceMessage[]> {
  const parsed: EventSourceMessage[] = [];
  const parser = createParser({ onEvent: (event) => parsed.push(event) });
  const text = new TextDecoder();
  try {
    for await (const chunk of chunks) {
      parser.feed(text.decode(chunk, { stream: true }));
      yield parsed.splice(0);
    }
  } catch {
    // The subscriptions resume in the same way, whatever has ended the connection.
  }
}
