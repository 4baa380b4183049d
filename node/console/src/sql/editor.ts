// The editor, with colours, completion and marks for errors.

import { autocompletion, type CompletionSource } from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { PostgreSQL } from "@codemirror/lang-sql";
import { bracketMatching, HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { setDiagnostics } from "@codemirror/lint";
import { Compartment } from "@codemirror/state";
import { EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";

const COLOURS = HighlightStyle.define([
  { tag: [tags.keyword, tags.typeName], color: "var(--accent)" },
  { tag: tags.string, color: "var(--good)" },
  { tag: [tags.number, tags.bool, tags.null], color: "var(--warn)" },
  { tag: tags.comment, color: "var(--quiet)" },
]);

const THEME = EditorView.theme({
  "&": { height: "13rem" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { fontFamily: "var(--mono)", fontSize: "0.875rem" },
  ".cm-content": { caretColor: "var(--text)" },
  ".cm-placeholder": { color: "var(--quiet)" },
  ".cm-gutters": { background: "none", border: "none", color: "var(--quiet)" },
  ".cm-tooltip": { background: "var(--surface)", borderColor: "var(--line)" },
  // The default is an image in a URL, which the content security policy forbids.
  ".cm-lintRange-error": { backgroundImage: "none", textDecoration: "underline wavy var(--bad)" },
});

/** A browser that replaces a selection copies its colour to an inline style, which is forbidden. */
const REPLACING = EditorView.domEventHandlers({
  beforeinput({ inputType, data }, view) {
    if (inputType !== "insertText" || !data || view.state.selection.main.empty) return false;
    view.dispatch(view.state.replaceSelection(data), { userEvent: "input.type" });
    return true;
  },
});

export class Editor {
  readonly #view: EditorView;
  readonly #completion = new Compartment();

  constructor(host: HTMLElement, onRun: () => void) {
    // In a shadow root, the editor needs no inline style sheet, which the policy forbids too.
    const root = host.attachShadow({ mode: "open" });
    const run = { key: "Mod-Enter", run: () => (onRun(), true) };
    const extensions = [
      keymap.of([run, ...defaultKeymap, ...historyKeymap]),
      PostgreSQL.language,
      this.#completion.of([]),
      EditorView.contentAttributes.of({ "aria-label": "SQL" }),
      placeholder("SELECT * FROM system.tables"),
      [syntaxHighlighting(COLOURS), REPLACING],
      [bracketMatching(), history(), lineNumbers(), THEME],
    ];
    this.#view = new EditorView({ extensions, root, parent: root });
  }

  get text(): string {
    return this.#view.state.doc.toString();
  }

  /** Adds a text at the cursor. */
  insert(text: string): void {
    this.#view.dispatch(this.#view.state.replaceSelection(text));
    this.#view.focus();
  }

  complete(override: CompletionSource[]): void {
    const effects = this.#completion.reconfigure(autocompletion({ icons: false, override }));
    this.#view.dispatch({ effects });
  }

  unmark(): void {
    this.#view.dispatch(setDiagnostics(this.#view.state, []));
  }

  /** Marks the word at a position, and moves the cursor there. */
  mark(at: number, message: string): void {
    const { state } = this.#view;
    const from = Math.max(Math.min(at, state.doc.length - 1), 0);
    const to = Math.min(Math.max(state.wordAt(from)?.to ?? 0, from + 1), state.doc.length);
    const marks = setDiagnostics(state, [{ from, to, message, severity: "error" }]);
    this.#view.dispatch(marks, { selection: { anchor: from }, scrollIntoView: true });
    this.#view.focus();
  }

  destroy(): void {
    this.#view.destroy();
  }
}
