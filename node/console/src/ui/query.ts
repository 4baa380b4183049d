// Keeps the filters and the position of a page in its address, after the `?`.

import { useEffect, useMemo, useState } from "preact/hooks";

/** Returns the two parts of the address. */
export function currentAddress(): [path: string, query: string] {
  const [path = "", ...query] = location.hash.split("?");
  return [path, query.join("?")];
}

export function useQuery(): URLSearchParams {
  const [, setHash] = useState(location.hash);
  useEffect(() => {
    const changed = (): void => setHash(location.hash);
    changed();
    addEventListener("hashchange", changed);
    return () => removeEventListener("hashchange", changed);
  }, []);
  const [, query] = currentAddress();
  return useMemo(() => new URLSearchParams(query), [query]);
}

/** An empty text removes a field, and a list repeats it. */
type Fields = Record<string, string | string[]>;

/** Returns an address with these fields, and with the others of `query`. */
export function withQuery(path: string, fields: Fields, query = ""): string {
  const all = new URLSearchParams(query);
  for (const [name, values] of Object.entries(fields)) {
    all.delete(name);
    for (const value of values === "" ? [] : [values].flat()) all.append(name, value);
  }
  return all.size > 0 ? `${path}?${all.toString()}` : path;
}

/** Changes some fields, as a new entry in the browser's history. */
export function setQuery(fields: Fields): void {
  const [path, query] = currentAddress();
  location.assign(withQuery(path || "#/", fields, query));
}
