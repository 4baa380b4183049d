// Live rows for React.

import { useMemo, useSyncExternalStore } from "react";

import type { Client } from "./client.js";
import { search } from "./follow.js";
import type { LiveOptions, LiveState } from "./live.js";
import type { Row } from "./values.js";

/** Returns the rows of a table, and renders again when they change. */
export function useLiveRows<R = Row>(
  client: Client,
  table: string,
  options: LiveOptions = {},
): LiveState<R> {
  const live = useMemo(
    () => client.live<R>(table, options),
    // Compare the options by value, so that callers can write them inline.
    [client, table, search(options), options.whileHidden],
  );
  return useSyncExternalStore(live.subscribe, live.getSnapshot, live.getSnapshot);
}
