// The list of chats, in which the user can rename and delete each.

import { Pencil, Trash2 } from "lucide-react";
import { useId, useRef, useState, type KeyboardEvent, type ReactNode } from "react";

import { TITLE_MAX_CHARACTERS, type ChatEntry, type Chats } from "./chats.js";
import { IconButton, isSubmit } from "./controls.js";

interface Actions {
  openId: string;
  onRename: (id: string, title: string) => Promise<void>;
  onDelete: (id: string) => Promise<void>;
}

export function linkTo(chatId: string): string {
  return `#${encodeURIComponent(chatId)}`;
}

export function ChatList(props: Actions & { chats: Chats; isSearch: boolean }): ReactNode {
  const { chats, isSearch, ...actions } = props;
  return (
    <nav aria-label="Chats">
      {chats.entries?.map((entry) => (
        <Entry key={entry.id} {...entry} {...actions} />
      ))}
      {chats.entries?.length === 0 && (
        <p className="note">
          {isSearch ? "No chat contains that." : "Your chats will appear here."}
        </p>
      )}
      {chats.showMore && (
        <button className="quiet" onClick={chats.showMore}>
          Show more
        </button>
      )}
    </nav>
  );
}

function Entry({ id, title, openId, onRename, onDelete }: ChatEntry & Actions): ReactNode {
  const [mode, setMode] = useState<"rename" | "delete">();
  const [problem, setProblem] = useState("");
  const link = useRef<HTMLAnchorElement>(null);
  const linkId = useId();

  function run(action: Promise<void>): void {
    setProblem("");
    action.catch((error: Error) => setProblem(error.message));
  }

  function rename(typed: string): void {
    setMode(undefined);
    if (typed.trim() && typed !== title) run(onRename(id, typed.trim()));
  }

  // The field saves when it loses the focus.
  function onKeyDown(event: KeyboardEvent<HTMLInputElement>): void {
    if (event.key === "Escape") event.currentTarget.value = title;
    else if (!isSubmit(event)) return;
    event.preventDefault();
    link.current?.focus();
  }

  return (
    <div className="entry">
      <a ref={link} id={linkId} href={linkTo(id)} aria-current={id === openId} title={title}>
        {title}
      </a>
      <IconButton
        label="Rename"
        icon={Pencil}
        aria-describedby={linkId}
        onClick={() => setMode("rename")}
      />
      <IconButton
        label="Delete"
        icon={Trash2}
        aria-describedby={linkId}
        onClick={() => setMode("delete")}
      />
      {mode === "rename" && (
        <input
          aria-label="Title"
          defaultValue={title}
          maxLength={TITLE_MAX_CHARACTERS}
          onFocus={(event) => event.target.select()}
          onBlur={(event) => rename(event.target.value)}
          onKeyDown={onKeyDown}
          autoFocus
        />
      )}
      {mode === "delete" && (
        <ConfirmDelete
          title={title}
          onClose={(isConfirmed) => {
            setMode(undefined);
            if (isConfirmed) run(onDelete(id));
          }}
        />
      )}
      {problem && <small role="alert">{problem}</small>}
    </div>
  );
}

function showModal(dialog: HTMLDialogElement | null): void {
  dialog?.showModal();
}

function ConfirmDelete(props: {
  title: string;
  onClose: (isConfirmed: boolean) => void;
}): ReactNode {
  return (
    <dialog
      ref={showModal}
      aria-label="Delete this chat?"
      onClose={(event) => props.onClose(event.currentTarget.returnValue === "delete")}
    >
      <h2>Delete this chat?</h2>
      <p>This deletes “{props.title}” with its messages and files. You cannot undo it.</p>
      <form method="dialog" className="choices">
        <button>Cancel</button>
        <button className="danger" value="delete">
          Delete
        </button>
      </form>
    </dialog>
  );
}
