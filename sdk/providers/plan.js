// Makes the 30 questions of a chat from a seed.

import { createHash } from "node:crypto";

import { filePart, IMAGE } from "./app.js";
import { PROVIDERS } from "./servers/index.js";

/** The questions with the first provider, with two others, and with the first again. */
const STRETCHES = [14, 3, 3, 10];
/** This holds a question with its tools, but only about three earlier ones. */
const SMALL_CONTEXT_BYTES = 8000;
const FILLER = "Please be thorough. ".repeat(50);
export const TOOLS = ["lookup", "download", "broken", "pay"];

/** Returns a function that gives a whole number below its argument. */
export function seeded(seed) {
  let count = 0;
  return (below) =>
    createHash("sha256").update(`${seed} ${count++}`).digest().readUInt32BE() % below;
}

export function shuffled(values, random) {
  const left = [...values];
  return values.map(() => left.splice(random(left.length), 1)[0]);
}

/**
 * What a question of each kind has. `calls` lists the tools of each turn before the last one.
 * `response` answers the request for approval, and `meanwhile` is deployed before that.
 * `expected` must reach the model.
 */
const KINDS = {
  plain: () => ({}),
  tool: () => ({ calls: [["lookup"]] }),
  tools: () => ({ calls: [["lookup", "lookup"], ["broken"], ["lookup"]] }),
  largeResult: () => ({ calls: [["download"]] }),
  approval: () => ({ calls: [["lookup", "pay"], ["lookup"]], response: "approve" }),
  denial: () => ({ calls: [["pay"]], response: "deny" }),
  instructions: ({ number }) => ({ before: { instructions: `Follow policy ${number}.` } }),
  instructionsMeanwhile: (it) => ({
    ...KINDS.approval(),
    meanwhile: KINDS.instructions(it).before,
  }),
  toolsMeanwhile: () => ({ ...KINDS.approval(), meanwhile: { tools: [...TOOLS, "spare"] } }),
  providerMeanwhile: ({ other }) => ({ ...KINDS.approval(), meanwhile: { provider: other } }),
  stopInReasoning: ({ hidesReasoning }) => ({ hangsAfter: hidesReasoning ? "text" : "reasoning" }),
  stopInText: () => ({ hangsAfter: "text" }),
  stopAfterTool: (it) => ({ ...KINDS.tool(), ...KINDS.stopInReasoning(it) }),
  stopAtApproval: () => ({ calls: [["pay"]], response: "stop" }),
  editLast: () => ({ replaces: 1 }),
  editEarlier: () => ({ ...KINDS.tool(), replaces: 2 }),
  csv: ({ mark }) => textFile("a.csv", "application/vnd.ms-excel", `price;${mark}`, "latin1"),
  utf16: ({ mark }) => textFile("a.txt", "text/plain", `note of ${mark}`, "utf16le", "\ufeff"),
  image: (it) => (it.hasVision ? mediaFile("a.png", "image/png", IMAGE, it) : KINDS.csv(it)),
  pdf: (it) => (it.hasVision ? mediaFile("a.pdf", "application/pdf", PDF, it) : KINDS.utf16(it)),
  rateLimit: () => ({ limitSeconds: 0.25 }),
  smallContext: () => ({ contextBytes: SMALL_CONTEXT_BYTES }),
  smallContextWithTools: () => ({ ...KINDS.approval(), ...KINDS.smallContext() }),
};
const PDF = Buffer.from("%PDF-1.4\n");

function textFile(name, type, text, encoding, start = "") {
  return { file: filePart(name, type, Buffer.from(start + text, encoding)), expected: text };
}

/** The mark at its end tells the file from those of other questions. */
function mediaFile(name, type, start, { mark }) {
  const padding = Buffer.alloc((3 - (start.length % 3)) % 3);
  const file = filePart(name, type, Buffer.concat([start, padding, Buffer.from(mark)]));
  return { file, expected: btoa(mark.slice(0, 12)) };
}

/** Returns the questions. An image precedes each change of the provider. */
export function plan(random, [first, second, third]) {
  const deck = shuffled([...Object.keys(KINDS), "plain", "plain", "tool", "tool"], random);
  const stretches = [first, second, third, first].flatMap((provider, at) =>
    Array(STRETCHES[at]).fill(provider),
  );
  return stretches.map((provider, at) => {
    const kind = (stretches[at + 1] ?? provider) === provider ? deck.pop() : "image";
    const mark = `question-${String(at + 1).padStart(2, "0")}.`;
    const other = provider === first ? [second, third][random(2)] : first;
    const {
      calls = [],
      hangsAfter,
      ...rest
    } = KINDS[kind]({ ...PROVIDERS[provider], number: at + 1, mark, other });
    const turns = calls.map((names, turn) => ({
      text: random(2) ? "One moment." : undefined,
      calls: names.map((name, call) => ({
        name,
        input: { item: `item-${at + 1}-${turn}-${call}` },
      })),
    }));
    turns.push({ text: `This is answer ${at + 1}.`, hangsAfter });
    return { kind, provider, mark, text: `${mark} ${FILLER}`, turns, hangsAfter, ...rest };
  });
}
