// Shows a model's text as Markdown. A prompt can make a model write anything, so HTML stays text,
// and an image becomes a link: loading it would send its URL, and any secret in it, to a stranger.

import { Component, memo, useRef, type ComponentProps, type ReactNode } from "react";
import ReactMarkdown, { type Components, type ExtraProps } from "react-markdown";
import rehypeHighlight from "rehype-highlight";
import remarkGfm from "remark-gfm";
import remend from "remend";

import { CopyButton } from "./controls.js";

interface Props {
  text: string;
  /** True while the text streams. Open marks such as `**` are then closed. */
  isGrowing?: boolean;
}

/** Beyond these limits, a text is shown as it is, because parsing it would block the page. */
const TEXT_MAX_CHARACTERS = 100_000;
const BLOCK_MAX_MARKS = 5000;
/** The parser's time for a block can grow with the square of the number of these marks. */
const MARKS = /[*_[>~]|[-+.)]\s/g;

const COMPONENTS: Components = {
  a: ({ href, children }) => <Link href={href}>{children}</Link>,
  img: ({ src, alt }) => <Link href={src}>{alt ? `Image: ${alt}` : "Image"}</Link>,
  pre: CodeBlock,
  table: ({ children }) => (
    <div className="table" tabIndex={0}>
      <table>{children}</table>
    </div>
  ),
};

export const Markdown = memo(function Markdown({ text, isGrowing }: Props): ReactNode {
  const plain = <p>{text}</p>;
  if (!text || text.length > TEXT_MAX_CHARACTERS) return plain;
  const blocks = blocksOf(text);
  const cost = blocks.reduce((sum, block) => sum + (block.match(MARKS)?.length ?? 0) ** 2, 0);
  if (cost > BLOCK_MAX_MARKS ** 2) return plain;
  // Each token changes only the last block, so the others are not parsed again.
  const pieces = isGrowing ? blocks.with(-1, remend(blocks.at(-1)!, { katex: false })) : [text];
  return (
    <Fallback plain={plain}>
      <div className="markdown">
        {pieces.map((piece, at) => (
          <Parsed key={at} text={piece} />
        ))}
      </div>
    </Fallback>
  );
});

const Parsed = memo(function Parsed({ text }: { text: string }): ReactNode {
  return (
    <ReactMarkdown
      remarkPlugins={[[remarkGfm, { singleTilde: false }]]}
      rehypePlugins={[rehypeHighlight]}
      components={COMPONENTS}
    >
      {text}
    </ReactMarkdown>
  );
});

/** Splits a text at the empty lines that are neither in code nor before an indented line. */
function blocksOf(text: string): string[] {
  const blocks: string[][] = [];
  let [fence, previous] = ["", ""];
  for (const line of text.split("\n")) {
    if (blocks.length === 0 || (!fence && !previous && /^\S/.test(line))) blocks.push([]);
    blocks.at(-1)!.push(line);
    previous = line.trim();
    if (!fence) fence = /^(`{3,}(?!`)(?=[^`]*$)|~{3,})/.exec(previous)?.[0] ?? "";
    else if (previous.startsWith(fence) && /^[`~]+$/.test(previous)) fence = "";
  }
  return blocks.map((lines) => lines.join("\n"));
}

/** Other URLs stay text, because they could run a script, or open another chat of this page. */
function Link({ href = "", children }: { href?: string; children: ReactNode }): ReactNode {
  if (!/^(https?:\/\/|mailto:)/i.test(href)) return children;
  return (
    <a href={href} title={href} target="_blank" rel="noopener noreferrer">
      {children}
    </a>
  );
}

function CodeBlock({ node, children }: ComponentProps<"pre"> & ExtraProps): ReactNode {
  const block = useRef<HTMLPreElement>(null);
  const [code] = node?.children ?? [];
  const classes = code?.type === "element" ? String(code.properties.className) : "";
  return (
    <figure className="code">
      <figcaption>
        <span>{/language-([^,]+)/.exec(classes)?.[1]}</span>
        <CopyButton label="Copy code" text={() => block.current?.textContent ?? ""} />
      </figcaption>
      <pre ref={block} tabIndex={0}>
        {children}
      </pre>
    </figure>
  );
}

/** Shows `plain` if rendering throws, as it does for thousands of nested quotes. */
class Fallback extends Component<{ plain: ReactNode; children: ReactNode }> {
  override state = { hasFailed: false };

  static getDerivedStateFromError(): { hasFailed: boolean } {
    return { hasFailed: true };
  }

  override render(): ReactNode {
    return this.state.hasFailed ? this.props.plain : this.props.children;
  }
}
