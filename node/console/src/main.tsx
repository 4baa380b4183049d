// The frame around the pages. The part of the URL after `#` selects one.

import { render, type VNode } from "preact";
import { useEffect, useErrorBoundary, useRef, useState } from "preact/hooks";

import { ActivityPage } from "./activity";
import { ClusterPage } from "./cluster";
import { Login } from "./login";
import { forget, resume, type Session } from "./session";
import { SqlPage } from "./sql/page";
import { TablesPage } from "./tables/page";
import { TopicsPage } from "./topics/page";
import { Reporter, type Report } from "./ui/action";
import { currentAddress } from "./ui/query";
import { Failure } from "./ui/states";
import { UsersPage } from "./users/page";

const PAGES = [
  { path: "topics", title: "Topics", Page: TopicsPage },
  { path: "tables", title: "Tables", Page: TablesPage },
  { path: "users", title: "Users", Page: UsersPage },
  { path: "cluster", title: "Cluster", Page: ClusterPage },
  { path: "sql", title: "SQL" },
  { path: "activity", title: "Activity", Page: ActivityPage },
] as const;
const THEME = "duet.theme";

function route(): string[] {
  try {
    return currentAddress()[0].split("/").slice(1).map(decodeURIComponent);
  } catch {
    return [];
  }
}

function setTheme(theme: string): void {
  document.documentElement.dataset.theme = theme;
  localStorage.setItem(THEME, theme);
}

/** Keeps the frame usable if a page has a defect. */
function Guard({ children }: { children: VNode }): VNode {
  const [error] = useErrorBoundary() as [unknown, () => void];
  return error ? <Failure error={error}>Reload the page.</Failure> : children;
}

function Frame({ session, onLogOut }: { session: Session; onLogOut: () => void }): VNode {
  const [[path, id, ...rest], setRoute] = useState(route);
  const [report, setReport] = useState<Report>();
  const main = useRef<HTMLElement>(null);
  const page = PAGES.find((each) => each.path === path) ?? PAGES[0];
  useEffect(() => {
    let [shown] = currentAddress();
    function navigated(): void {
      // A change of the filters keeps the focus and the position.
      if (shown === currentAddress()[0]) return;
      [shown] = currentAddress();
      setRoute(route());
      setReport(undefined);
      main.current?.focus({ preventScroll: true });
      scrollTo(0, 0);
    }
    addEventListener("hashchange", navigated);
    return () => removeEventListener("hashchange", navigated);
  }, []);
  useEffect(() => void (document.title = `${id ?? page.title} · Duet`), [id, page]);
  return (
    <Reporter.Provider value={setReport}>
      <header>
        <span class="brand">
          <img src="icon.svg" alt="" /> Duet
        </span>
        <nav aria-label="Pages">
          {PAGES.map((each) => (
            <a href={`#/${each.path}`} aria-current={each === page ? "page" : undefined}>
              {each.title}
            </a>
          ))}
        </nav>
        <select
          aria-label="Theme"
          value={document.documentElement.dataset.theme}
          onChange={(event) => setTheme(event.currentTarget.value)}
        >
          <option value="system">System theme</option>
          <option value="light">Light</option>
          <option value="dark">Dark</option>
        </select>
        <span>
          {session.user} <span class="badge">{session.role}</span>
        </span>
        <button onClick={onLogOut}>Log out</button>
      </header>
      <main ref={main} tabIndex={-1}>
        {page.path !== "sql" && (
          <Guard key={page.path}>
            <page.Page session={session} id={id} rest={rest} />
          </Guard>
        )}
        {/* This page stays, so that a statement and its outcome outlast a visit to another. */}
        <div hidden={page.path !== "sql"}>
          <Guard>
            <SqlPage session={session} isShown={page.path === "sql"} />
          </Guard>
        </div>
      </main>
      <div class="report" role="status">
        {report && (
          <div class={`notice ${report.isFailure ? "bad" : "good"}`}>
            <span class="text">{report.text}</span>
            <button onClick={() => setReport(undefined)}>Close</button>
          </div>
        )}
      </div>
    </Reporter.Provider>
  );
}

/** Shows the pages if the tab has a session, and otherwise the form for logging in. */
function show(notice?: string): void {
  let isCurrent = true;
  /** Removes the tokens at once, and shows the form with the notice that `finish` returns. */
  function end(finish: () => Promise<string | undefined>): void {
    if (!isCurrent) return;
    isCurrent = false;
    forget();
    void finish().then(show);
  }
  const session = resume(() => end(() => Promise.resolve("Your session has ended. Log in again.")));
  const root = document.getElementById("console") ?? document.body;
  if (!session) return render(<Login notice={notice} onDone={() => show()} />, root);
  render(<Frame session={session} onLogOut={() => end(() => logOut(session))} />, root);
}

/** Ends the login in the cluster. Returns a notice if that fails. */
async function logOut(session: Session): Promise<string | undefined> {
  try {
    await session.logOut();
    return undefined;
  } catch (error) {
    return `This tab has forgotten its tokens, but they may still be valid: ${String(error)}`;
  }
}

document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? "system";
show();
