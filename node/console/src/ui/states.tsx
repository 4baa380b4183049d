// What a page shows instead of its data.

import { DuetError, PermissionDenied, Unavailable } from "duetdb";
import type { ComponentChildren, VNode } from "preact";

import type { Polled } from "./poll";

function advice(error: unknown): ComponentChildren {
  if (error instanceof PermissionDenied && /requires|for table/.test(error.message))
    return "Log in as a user with more rights.";
  if (error instanceof DuetError && error.code === "NO_RESPONSE") {
    return "Check that the node runs, or open the console of another node.";
  }
  if (!(error instanceof Unavailable)) return undefined;
  return (
    <>
      If this lasts, <a href="#/cluster">look at the cluster</a>.
    </>
  );
}

export function Failure({
  error,
  children,
}: {
  error: unknown;
  children?: ComponentChildren;
}): VNode {
  return (
    <div class="notice bad" role="alert">
      <p class="text">{error instanceof Error ? error.message : String(error)}</p>
      <p>
        {children} {advice(error)}
      </p>
    </div>
  );
}

/** Shows that data is being loaded, or why it is missing or outdated. */
export function Progress({ of: { data, error } }: { of: Polled<unknown> }): VNode | null {
  if (error) {
    const outdated = data === undefined ? "" : " The data below may be outdated.";
    return <Failure error={error}>The console keeps trying.{outdated}</Failure>;
  }
  return data === undefined ? <p class="quiet">Loading…</p> : null;
}

export function Empty({ children }: { children: ComponentChildren }): VNode {
  return <div class="empty">{children}</div>;
}
