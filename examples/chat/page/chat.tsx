// The sidebar with the chats and the to-dos, and the open chat.

import { generateId } from "ai";
import { AuthenticationError, type Client } from "duetdb";
import { useLiveRows } from "duetdb/react";
import { LogOut, Menu, SquarePen, X } from "lucide-react";
import {
  useEffect,
  useRef,
  useState,
  useSyncExternalStore,
  type ReactNode,
  type RefObject,
} from "react";
import { flushSync } from "react-dom";

import type { ChatTodosRow } from "../src/tables.js";
import { ChatList, linkTo } from "./chat-list.js";
import { deleteChat, renameChat, useChats, type ChatEntry } from "./chats.js";
import { IconButton } from "./controls.js";
import { Conversation } from "./conversation.js";

export interface ChatProps {
  db: Client;
  /** The user's name in Duet. */
  user: string;
  /** The name that the page shows for them. */
  displayName: string;
  model: string | null;
  onLogOut: () => void;
  /** Called if the nodes no longer accept the user's login. */
  onExpired: () => void;
  /** Shown below the list of chats. */
  links?: ReactNode;
  /** Shown instead of the open chat. */
  children?: ReactNode;
}

const STATUS = {
  loading: "Connecting",
  live: "Live",
  reconnecting: "Reconnecting",
  failed: "Offline",
};

function onHashChange(listener: () => void): () => void {
  addEventListener("hashchange", listener);
  return () => removeEventListener("hashchange", listener);
}

/** Returns the fragment of the URL, which names the open chat. */
export function useFragment(): string {
  return useSyncExternalStore(onHashChange, () => location.hash.slice(1));
}

function chatOf(fragment: string): string {
  try {
    return decodeURIComponent(fragment);
  } catch {
    return fragment;
  }
}

function newChat(): void {
  location.hash = generateId();
}

export function Chat(props: ChatProps): ReactNode {
  const { db, user, displayName, model, onLogOut, onExpired, links, children } = props;
  const chatId = chatOf(useFragment());
  const [search, setSearch] = useState("");
  const chats = useChats(db, search.trim());
  const [open] = useLiveRows<ChatEntry>(db, "chat.chats", { where: { id: chatId } }).rows;
  const todos = useLiveRows<ChatTodosRow>(db, "chat.todos", { last: 10 });
  const { isMenuOpen, setMenuOpen, searchField } = useMenu();
  const { entries, error, status } = chats;

  useEffect(() => {
    if (error instanceof AuthenticationError) onExpired();
  }, [error, onExpired]);
  // A URL without a fragment opens the latest chat.
  useEffect(() => {
    if (!location.hash && entries) location.replace(linkTo(entries[0]?.id ?? generateId()));
  }, [chatId, entries]);

  async function remove(id: string): Promise<void> {
    await deleteChat(db, user, id);
    if (chatOf(location.hash.slice(1)) === id) location.replace(linkTo(generateId()));
  }

  return (
    <div className="layout" data-menu={isMenuOpen}>
      <aside onClick={({ target }) => target instanceof HTMLAnchorElement && setMenuOpen(false)}>
        <div className="top">
          <h1 className="brand">Duet chat</h1>
          <IconButton
            label="Close the menu"
            icon={X}
            className="menu"
            onClick={() => setMenuOpen(false)}
          />
        </div>
        <button className="new" title="Ctrl+Shift+O" onClick={newChat}>
          <SquarePen aria-hidden /> New chat
        </button>
        <input
          ref={searchField}
          type="search"
          aria-label="Search"
          placeholder="Search"
          title="Ctrl+K"
          value={search}
          onChange={(event) => setSearch(event.target.value)}
        />
        <ChatList
          chats={chats}
          isSearch={search !== ""}
          openId={chatId}
          onRename={(id, title) => renameChat(db, id, title)}
          onDelete={remove}
        />
        {links}
        {todos.rows.length > 0 && (
          <div className="todos">
            <h2>To do</h2>
            <ul aria-label="To do">
              {todos.rows.map((todo) => (
                <li key={todo.id}>{todo.title}</li>
              ))}
            </ul>
          </div>
        )}
        <footer>
          <span>{displayName}</span>
          <IconButton label="Log out" icon={LogOut} onClick={onLogOut} />
        </footer>
      </aside>
      <div className="backdrop" onClick={() => setMenuOpen(false)} />
      <main>
        <header>
          <IconButton
            label="Open the menu"
            icon={Menu}
            className="menu"
            aria-expanded={isMenuOpen}
            onClick={() => setMenuOpen(true)}
          />
          <h2>{open?.title}</h2>
          <span className="model">{model ?? "No model: the worker echoes"}</span>
          <span role="status" className={`status ${status}`}>
            {STATUS[status]}
          </span>
        </header>
        {error && <p role="alert">{error.message}</p>}
        {children ?? (chatId && <Conversation key={chatId} {...{ db, chatId }} />)}
      </main>
    </div>
  );
}

/** Handles the page's shortcuts, and the menu in which a phone shows the sidebar. */
function useMenu(): {
  isMenuOpen: boolean;
  setMenuOpen: (isOpen: boolean) => void;
  searchField: RefObject<HTMLInputElement | null>;
} {
  const [isMenuOpen, setMenuOpen] = useState(false);
  const searchField = useRef<HTMLInputElement>(null);
  useEffect(() => {
    function onKeyDown(event: KeyboardEvent): void {
      const key = event.ctrlKey || event.metaKey ? event.key.toLowerCase() : "";
      if (key === "k") {
        event.preventDefault();
        // A hidden field cannot take the focus.
        flushSync(() => setMenuOpen(true));
        searchField.current?.focus();
      } else if (key === "o" && event.shiftKey) {
        event.preventDefault();
        newChat();
      } else if (
        event.key === "Escape" &&
        !event.defaultPrevented &&
        !document.querySelector("dialog")
      ) {
        setMenuOpen(false);
      }
    }
    const stop = onHashChange(() => setMenuOpen(false));
    addEventListener("keydown", onKeyDown);
    return () => {
      stop();
      removeEventListener("keydown", onKeyDown);
    };
  }, []);
  return { isMenuOpen, setMenuOpen, searchField };
}
