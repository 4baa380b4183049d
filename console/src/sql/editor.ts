// The editor, with colours, completion and marks for errors.

import { autocompletion } from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { PostgreSQL, sql, type SQLNamespace } from "@codemirror/lang-sql";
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

export class Editor {
  readonly #view: EditorView;
  readonly #language = new Compartment();

  constructor(host: HTMLElement, doc: string, onRun: () => void) {
    // In a shadow root, the editor needs no inline style sheet, which the policy forbids too.
    const root = host.attachShadow({ mode: "open" });
    const run = { key: "Mod-Enter", run: () => (onRun(), true) };
    const extensions = [
      keymap.of([run, ...defaultKeymap, ...historyKeymap]),
      this.#language.of(sql({ dialect: PostgreSQL })),
      EditorView.contentAttributes.of({ "aria-label": "SQL" }),
      placeholder("SELECT * FROM system.tables"),
      syntaxHighlighting(COLOURS),
      [autocompletion({ icons: false }), bracketMatching(), history(), lineNumbers(), THEME],
    ];
    this.#view = new EditorView({ doc, extensions, root, parent: root });
  }

  get text(): string {
    return this.#view.state.doc.toString();
  }

  /** Adds a text at the cursor. */
  insert(text: string): void {
    this.#view.dispatch(this.#view.state.replaceSelection(text));
    this.#view.focus();
  }

  complete(schema: SQLNamespace): void {
    const config = {
      dialect: PostgreSQL,
      schema,
      defaultSchema: "public",
      upperCaseKeywords: true,
    };
    this.#view.dispatch({ effects: this.#language.reconfigure(sql(config)) });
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
