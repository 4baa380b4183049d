// Builds a message of the AI SDK from its chunks. This entry point must not import that package.

/** The fields that this package needs of a `UIMessage` of the AI SDK. */
export interface ChatMessage {
  id: string;
  role: string;
  parts: Part[];
  metadata?: unknown;
  /** Marks a stored answer that its job will continue. The number grows with each store. */
  unfinished?: number;
  /** Marks an unfinished answer in a SHARED table. Its readers may be unable to reach its job. */
  shared?: boolean;
  /** The user who has caused the job, in a request for approval that `job.stream` has marked so. */
  askedBy?: string;
  /** In a stored answer of an agent, the user who has responded, by the id of the approval. */
  decidedBy?: Record<string, string>;
  /** In a stored answer of an agent, an entry for each call of a model. */
  usage?: Usage[];
  /** In a stored question, the `body` of the request of `useChat`. */
  body?: unknown;
  /** In its place, the reason why it could not be stored. */
  bodyError?: string;
  /** In a stopped question, true if its job was still waiting for an approval. */
  unapproved?: boolean;
}

/** The tokens of one call of a model. */
export interface Usage {
  model: string;
  inputTokens: number;
  outputTokens: number;
  /** The part of the input that the provider has read from its cache. */
  cachedInputTokens?: number;
  /** The part of the output that is reasoning. */
  reasoningTokens?: number;
  /** True if the provider has reported no numbers, as for a stopped call. */
  estimated?: true;
}

/** A part of a message, or a chunk. */
export interface Part {
  type: string;
  [field: string]: unknown;
}

/** The request to approve a call of a tool, and the user's response if there is one. */
export interface Approval {
  id: string;
  approved?: boolean;
  reason?: string;
  [field: string]: unknown;
}

/** The first chunk of each call of `job.stream`. Its `message` is the one that the call continues. */
export const BEGIN = "begin";
export const EMPTY: ChatMessage = { id: "", role: "assistant", parts: [] };
/** The field with the new text, by the type of the chunk. */
export const DELTAS: Partial<Record<string, string>> = {
  "text-delta": "delta",
  "reasoning-delta": "delta",
  "tool-input-delta": "inputTextDelta",
};
const KNOWN =
  /^((text|reasoning|tool|source|data)-|(start|finish|abort|error|message-metadata)$|\w+-step$)/;
/** The chunks that have the same fields as their parts. */
const WHOLE = /^(data-|source-|(file|reasoning-file|custom|steering-message)$)/;

export function isChunk(value: unknown): value is Part {
  const type = (value as Partial<Part> | null | undefined)?.type;
  return typeof type === "string" && (KNOWN.test(type) || WHOLE.test(type));
}

export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns the fields that have a value. */
export function defined<T extends object>(fields: T): T {
  return Object.fromEntries(Object.entries(fields).filter(([, each]) => each !== undefined)) as T;
}

/** Returns the text of a message, without its reasoning. */
export function textOf({ parts }: Pick<ChatMessage, "parts">): string {
  return parts.map(({ type, text }) => (type === "text" ? (text as string) : "")).join("");
}

export function approvalOf(part: Part): Approval | undefined {
  return part.approval as Approval | undefined;
}

/** Returns the approvals of the calls that are in this state. */
export function approvals(
  message: Pick<ChatMessage, "parts"> | null | undefined,
  state: "approval-requested" | "approval-responded",
): Approval[] {
  // Without policies, a user can store any JSON as a message.
  const parts = Array.isArray(message?.parts) ? message.parts.filter(isRecord) : [];
  return parts.flatMap((part) => (part.state === state && approvalOf(part)) || []);
}

/** Returns a message in which these requests for approval have their responses. */
export function responded<M extends ChatMessage>(message: M, responses: Approval[]): M {
  const parts = message.parts.map((part) => {
    const response = responses.find(({ id }) => id === approvalOf(part)?.id);
    if (!response || part.state !== "approval-requested") return part;
    return { ...part, state: "approval-responded", approval: { ...approvalOf(part), ...response } };
  });
  return { ...message, parts };
}

const NO_RESULT = "The answer has ended without a result.";

/** Returns true if the tool of a call runs, or will run without a response of the user. */
export function isRunning(part: Part): boolean {
  const { state, preliminary } = part;
  if (state === "approval-responded") return approvalOf(part)?.approved === true;
  return state === "input-available" || preliminary === true;
}

/** Returns a call that has failed. */
export function failed(part: Part, errorText = NO_RESULT): Part {
  const { input = {} } = part;
  const approval = approvalOf(part)?.approved ? part.approval : undefined;
  const partial = { rawInput: undefined, output: undefined, preliminary: undefined };
  return defined({ ...part, ...partial, state: "output-error", input, approval, errorText });
}

/** Fails a call that is being written or run. Returns other parts unchanged. */
function withoutResult(part: Part): Part {
  return part.state === "input-streaming" || isRunning(part) ? failed(part) : part;
}

/** Returns a message in which no text grows any more, and no call waits for or with an approval. */
export function ended(message: ChatMessage): ChatMessage {
  const parts = message.parts.map((part) => {
    const [{ state }, approval] = [part, approvalOf(part)];
    if (state === "streaming") return { ...part, state: "done" };
    if (state !== "approval-requested" && state !== "approval-responded") return part;
    return approval?.approved
      ? failed(part)
      : { ...part, state: "output-denied", approval: { ...approval, approved: false } };
  });
  return { ...message, parts };
}

/** Works like `ended`, and also fails the calls whose tools have not returned. */
export function interrupted(message: ChatMessage): ChatMessage {
  return ended({ ...message, parts: message.parts.map(withoutResult) });
}

/**
 * Ends a stored message whose job is over. A request for approval counts as denied only if its tool
 * is known not to have run. A job that marks its answer as `unfinished` stores each approval first.
 */
export function abandoned(
  message: ChatMessage,
  isUnapproved = Boolean(message.unfinished),
): ChatMessage {
  const isUnknown = ({ state }: Part): boolean => state === "approval-requested" && !isUnapproved;
  const parts = message.parts.map((part) => (isUnknown(part) ? failed(part) : part));
  return interrupted({ ...message, parts });
}

/** Gives the same message as `readUIMessageStream`, but leaves an unfinished input unparsed. */
export class MessageBuilder {
  /** Each change replaces it, and keeps the objects of the other parts. */
  message = EMPTY;
  /** The data chunks that belong to no part. */
  readonly transient: Part[] = [];
  /** The positions of the texts that grow, by their types and ids. */
  readonly #growing = new Map<string, number>();

  /** Throws if the chunk continues a part that does not exist. Ignores unknown types. */
  add(chunk: Part): void {
    const { type } = chunk;
    const { parts, metadata } = this.message;
    if (type === BEGIN) {
      this.message = chunk.message as ChatMessage;
      this.#growing.clear();
    } else if (type === "start-step") {
      this.#put(-1, { type: "step-start" });
    } else if (type === "reset-step") {
      this.message = { ...this.message, parts: parts.slice(0, stepStart(parts)) };
      this.#growing.clear();
    } else if (chunk.transient) {
      this.transient.push(chunk);
    } else if (WHOLE.test(type)) {
      const replaces = type.startsWith("data-") && chunk.id != null;
      const at = parts.findIndex((part) => replaces && part.type === type && part.id === chunk.id);
      this.#put(at, chunk);
    } else if (/^(text|reasoning)-(start|delta|end)$/.test(type)) {
      this.#addText(chunk);
    } else if (type.startsWith("tool-")) {
      this.#addTool(chunk);
    } else {
      const id = chunk.messageId as string | undefined;
      const changes = { id, metadata: merged(metadata, chunk.messageMetadata ?? metadata) };
      this.message = { ...this.message, ...defined(changes as Partial<ChatMessage>) };
    }
  }

  #addText(chunk: Part): void {
    const { id, delta = "", providerMetadata, citations } = chunk;
    const [type, event] = chunk.type.split("-") as [string, string];
    const key = `${type} ${String(id)}`;
    if (event === "start") {
      this.#growing.set(key, this.message.parts.length);
      this.#put(-1, { type, id: type === "reasoning" ? id : undefined, text: "" });
    }
    const at = this.#growing.get(key) ?? -1;
    const part = this.#part(at, chunk);
    const text = (part.text as string) + (delta as string);
    const state = event === "end" ? "done" : "streaming";
    this.#put(at, { ...part, text, state, ...defined({ providerMetadata, citations }) });
    if (event === "end") this.#growing.delete(key);
  }

  #addTool(chunk: Part): void {
    const { type, toolCallId, toolName, dynamic, title, toolMetadata, providerExecuted } = chunk;
    const { parts } = this.message;
    const at = parts.findLastIndex((part) =>
      toolCallId ? part.toolCallId === toolCallId : approvalOf(part)?.id === chunk.approvalId,
    );
    // Another step of the model can use the id of an earlier call.
    const isNew = toolName !== undefined && at < stepStart(parts);
    const named = dynamic
      ? { type: "dynamic-tool", toolName }
      : { type: `tool-${String(toolName)}` };
    const part = isNew ? { ...named, toolCallId } : this.#part(at, chunk);
    const changes = toolChanges(part, chunk);
    if (!changes) return;
    const side = /^tool-output|error$/.test(type) ? "result" : "call";
    const provided = { [`${side}ProviderMetadata`]: chunk.providerMetadata };
    const common = defined({ title, toolMetadata, providerExecuted, ...provided });
    // The repair of a call can change its tool.
    const name = part.type === "dynamic-tool" ? { toolName } : { type: `tool-${String(toolName)}` };
    const renamed = toolName === undefined ? {} : name;
    this.#put(isNew ? -1 : at, { ...part, ...renamed, ...common, ...changes });
  }

  #part(at: number, { type }: Part): Part {
    const part = this.message.parts[at];
    if (part) return part;
    throw new TypeError(
      `a chunk ${type} belongs to no part; if the stream continues a message, pass it as \`message\``,
    );
  }

  /** Replaces a part, or with -1 appends one. */
  #put(at: number, part: Part): void {
    const { parts } = this.message;
    const next = at < 0 ? [...parts, defined(part)] : parts.with(at, defined(part));
    this.message = { ...this.message, parts: next };
  }
}

/** Returns the position of the first part of the model's last step. */
export function stepStart(parts: Part[]): number {
  return parts.findLastIndex(({ type }) => type === "step-start") + 1;
}

/** Returns the fields of a call that a chunk sets or removes. */
function toolChanges(part: Part, chunk: Part): object | undefined {
  const { input, inputEncoding, output, preliminary, errorText, reason, approvalId: id } = chunk;
  const whole = { input, rawInput: undefined, inputEncoding: undefined };
  switch (chunk.type) {
    case "tool-input-start":
      return { state: "input-streaming", inputEncoding };
    case "tool-input-delta":
      return { rawInput: `${(part.rawInput as string) ?? ""}${chunk.inputTextDelta as string}` };
    case "tool-input-available":
      return { state: "input-available", ...whole };
    case "tool-input-error":
      return { state: "output-error", ...whole, errorText };
    case "tool-approval-request": {
      const { approvalDescriptor: descriptor, inputSchemaInput, isAutomatic, signature } = chunk;
      const request = { descriptor, inputSchemaInput, isAutomatic, signature };
      const approval = defined({ id, requestReason: reason, ...request });
      return { state: "approval-requested", approval };
    }
    case "tool-approval-response": {
      const approval = defined({ ...approvalOf(part), approved: chunk.approved, reason });
      return { state: "approval-responded", approval };
    }
    case "tool-output-available":
      return { state: "output-available", output, preliminary, errorText };
    case "tool-output-error":
      return { state: "output-error", output, preliminary, errorText };
    case "tool-output-denied":
      return { state: "output-denied" };
  }
}

/** Merges objects at any depth. Other values replace the old ones. */
function merged(old: unknown, next: unknown): unknown {
  if (!isRecord(old) || !isRecord(next) || old === next) return next;
  const changed = Object.entries(next).map(([name, each]) => [name, merged(old[name], each)]);
  return Object.fromEntries([...Object.entries(old), ...changed]);
}
