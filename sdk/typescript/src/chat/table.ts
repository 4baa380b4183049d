// The statements of the chat transport.
//
// With the indexes of examples/chat/schema.sql, none reads more than it returns or changes. A table
// may also have only an index on `chat_id`. `ORDER BY id … LIMIT` makes a query use that index for
// a chat of any size, and stop early.

import { streamed, type TokenRow } from "../answers.js";
import type { Client, JobStatus } from "../client.js";
import { DuetError, PermissionDenied } from "../errors.js";
import type { Approval, ChatMessage } from "../parts.js";
import { literal, parts, qualified } from "../sql.js";
import { json, type FileCell } from "../values.js";
import { pause } from "../waiting.js";
import {
  cancelledOf,
  hasTurn,
  JOB_FAILED,
  JOB_GONE,
  questionsOf,
  RESPONSE_LATE,
  RESPONSE_UNREACHED,
  standingOf,
} from "./jobs.js";
import {
  awaited,
  byQuestion,
  failedAnswer,
  isFinal,
  isQuestion,
  needsCancel,
  needsOwnJob,
  overtaken,
  pending,
  showsSharing,
  type MessageRow,
} from "./rows.js";

/** The content of a new question. `message` needs the column `ui_message`. */
export interface Question {
  body: string;
  file: File | FileCell | null;
  message?: ChatMessage;
}

export interface Tables {
  messages: string;
  tokens: string;
  /** Its key must be the id of the chat. Default: `questions` in the namespace of `messages`. */
  topic?: string;
  /** The table for `summarize: true` of an agent. */
  summaries?: string;
}

/** Returns the name of the signal with the response to a request for approval. */
export function approvalSignal(id: string): string {
  return `approval:${id}`;
}

/** Returns the topic of a chat's questions. */
export function topicOf({ topic, messages }: Tables): string {
  return topic ?? parts(messages).with(-1, "questions").join(".");
}

function isRefusal(error: unknown): boolean {
  return error instanceof DuetError && !error.retryable && !error.maybeApplied;
}

/** The largest LIMIT for which the server reads rows in the order of an index. */
const ORDERED_ROWS_MAX = 10_000;
/** The number of latest questions at which `stop` looks first, and at which `denyBefore` looks. */
const RECENT_QUESTIONS = 8;
/** The time for which `stop` waits for a rate limit to admit its marks. Then it throws. */
const LIMITED_MAX_SECONDS = 10;
/** The number of looks for the effect of a response, and the time between them. */
const RESPONSE_LOOKS = 12;
const RESPONSE_PAUSE_SECONDS = 0.25;

/** The stored messages of one chat, and the jobs that answer them. */
export class ChatTable {
  /** True once a query has returned the column `ui_message`. */
  hasMessages = false;
  /** If set, `deny` denies only these approvals, and calls `onOther` if a further one is open. */
  seen: { ids: (string | undefined)[]; onOther: () => void } | undefined;
  readonly name: string;
  readonly #table: string;
  readonly #topic: string;

  constructor(
    readonly client: Client,
    private readonly tables: Tables,
    readonly chatId: string,
    /** The cancelled questions whose marks have failed. They are read as stopped. */
    private readonly unmarked: Set<string>,
    /** True if the chat is known to have jobs that this user may be unable to reach. */
    public isShared: boolean,
  ) {
    this.name = tables.messages;
    this.#table = qualified(this.name);
    this.#topic = topicOf(tables);
  }

  /** Returns all rows that answer nothing in order, or the last ones, and their answers. */
  async exchanges(last?: number): Promise<[MessageRow[], Map<string, MessageRow>]> {
    const rows = await (last === undefined
      ? this.#select("ORDER BY id")
      : this.lastQuestions(last));
    const questions = rows.filter((row) => row.reply_to === null);
    const answers =
      last === undefined ? byQuestion(rows) : await this.answers(questions.map(({ id }) => id));
    this.isShared ||= showsSharing(answers);
    await this.addFailures(questions, answers);
    return [questions, answers];
  }

  /** Returns the jobs of the chat, or nothing if the topic or its groups refuse that. */
  async jobs(): Promise<JobStatus[] | undefined> {
    try {
      return await this.client.jobs(this.#topic, this.chatId, await this.#ownJobs());
    } catch (error) {
      if (!isRefusal(error)) throw error;
    }
  }

  /** Gives an error to the answers that no job will complete. */
  async addFailures(questions: MessageRow[], answers: Map<string, MessageRow>): Promise<void> {
    const open = questions.filter(
      (row) => isQuestion(row) && !row.stopped && !isFinal(answers.get(row.id)),
    );
    if (open.length === 0) return;
    // A chat must also load without its jobs. Its stream asks again.
    const jobs = await this.jobs().catch(() => undefined);
    const errors = new Map<string, string>();
    for (const { id } of open) {
      const [standing, answer] = [standingOf(jobs, id), answers.get(id)];
      if (standing === "failed") errors.set(id, JOB_FAILED);
      if (standing === "gone" && needsOwnJob(answer)) errors.set(id, JOB_GONE);
      if (standing === "gone" && answer && jobs?.some(hasTurn)) overtaken.add(answer);
    }
    // A job may have stored its answer since the first read.
    const latest = await this.answers([...errors.keys()]);
    for (const [id, error] of errors) {
      const answer = latest.get(id);
      answers.set(id, answer && isFinal(answer) ? answer : failedAnswer(id, answer, error));
    }
  }

  async lastQuestions(count = RECENT_QUESTIONS): Promise<MessageRow[]> {
    return (await this.#select(`AND reply_to IS NULL ORDER BY id DESC LIMIT ${count}`)).reverse();
  }

  async find(id: string): Promise<MessageRow | undefined> {
    return (await this.#select(`AND id = ${literal(id)}`))[0];
  }

  async findAll(ids: string[]): Promise<MessageRow[]> {
    return (await Promise.all(ids.map((id) => this.find(id)))).flatMap((row) => row ?? []);
  }

  /** Returns the answers by the ids of their questions. Reads at most `limit` of them. */
  async answers(questions: string[], limit = ORDERED_ROWS_MAX): Promise<Map<string, MessageRow>> {
    if (questions.length === 0) return new Map();
    const sql = `AND reply_to IN (${list(questions)}) ORDER BY id DESC LIMIT ${limit}`;
    return byQuestion((await this.#select(sql)).reverse());
  }

  /** Sends responses to the job that waits for them. Returns false if one reaches no job. */
  async #signal(responses: Approval[]): Promise<boolean> {
    const [{ client, chatId }, options] = [this, await this.#ownJobs()];
    for (const { id, approved, reason } of responses) {
      const [name, value] = [approvalSignal(id), { approved, reason }];
      if ((await client.signal(this.#topic, chatId, name, value, options)) === 0) return false;
    }
    return true;
  }

  /** Sends the user's responses. If the answer has not got them, returns it with the reason. */
  async respond(
    question: string,
    responses: Approval[],
  ): Promise<[MessageRow, string] | undefined> {
    const [answer] = (await this.answers([question], 1)).values();
    this.isShared ||= answer?.ui_message?.shared === true;
    if (!this.isShared) {
      // Without a job, nothing would ever continue the answer.
      if (!(await this.#signal(responses))) await this.markStopped(await this.waiting());
      return;
    }
    // A job that a response has woken accepts a second one, but never uses it.
    if (
      answer &&
      awaitsAny(answer, responses) &&
      standingOf(await this.jobs(), question) === "queued"
    ) {
      return [answer, RESPONSE_LATE];
    }
    const unreached = await this.#unreached(question, responses, await this.#signal(responses));
    return unreached && [unreached, RESPONSE_UNREACHED];
  }

  /** A signal that may not reach the job of a question goes to a later job of its sender. */
  async #unreached(
    question: string,
    responses: Approval[],
    hasJob: boolean,
  ): Promise<MessageRow | undefined> {
    for (let looks = 1; ; looks += 1) {
      const standing = hasJob ? standingOf(await this.jobs(), question) : "gone";
      const [questions, answers] = await this.#untilAnswered();
      const [open, answer] = [pending(questions, answers), answers.get(question)];
      if (!answer || !awaitsAny(answer, responses)) return;
      if (questions.some(({ id, stopped }) => id === question && stopped)) return;
      if (!hasJob || open[0]?.id !== question) return answer;
      if (open.length === 1 || standing === "queued" || standing === "behind") return;
      if (looks === RESPONSE_LOOKS) return standing === "running" ? undefined : answer;
      await pause(RESPONSE_PAUSE_SECONDS);
    }
  }

  /**
   * Denies the approvals for which an answer waits, and so lets the next question have its turn.
   * In a shared chat, a page that only watches that question must not decide in its user's name.
   */
  async deny(answer: MessageRow, hasAsked: boolean): Promise<void> {
    if (!hasAsked && (this.isShared || answer.ui_message?.shared)) return;
    const reason = "The user has sent another message instead.";
    const denials = awaited(answer).map(({ id }) => ({ id, approved: false, reason }));
    const known = denials.filter(({ id }) => this.seen?.ids.includes(id) ?? true);
    if (known.length > 0) await this.#signal(known);
    if (known.length < denials.length) this.seen?.onOther();
  }

  /** Calls `deny` for the answers to the last questions before this one. */
  async denyBefore(question: string, hasAsked: boolean): Promise<void> {
    if (!this.hasMessages) return;
    const latest = await this.lastQuestions();
    // The column `stopped` does not prove that a job has been cancelled.
    const ids = latest.map(({ id }) => id).filter((id) => id < question);
    for (const answer of (await this.answers(ids)).values()) await this.deny(answer, hasAsked);
  }

  /**
   * Cancels the jobs of the chat. Returns those of the `waiting` questions whose jobs it has
   * reached, and all that can be marked as stopped.
   */
  async cancel(waiting: string[]): Promise<{ reached: string[]; markable: string[] }> {
    const before = this.isShared ? await this.jobs() : undefined;
    const count = await this.#cancel();
    // Without CANCEL, the mark is the only way to stop a worker.
    if (!this.isShared || count === undefined)
      return { reached: count ? waiting : [], markable: waiting };
    // A failure here must not prevent the marks.
    const after = count > 0 ? await this.jobs().catch(() => undefined) : before;
    const reached = cancelledOf(waiting, count, before, after);
    const isEnded = (id: string): boolean => reached.includes(id) || this.unmarked.has(id);
    // Such a job is gone, or hidden from this user. The agents end a hidden one at the mark.
    const unlisted = waiting.filter(
      (id) => !isEnded(id) && (!before || standingOf(before, id) === "gone"),
    );
    const ending = await this.#endedByMark(unlisted).catch((): string[] => []);
    return { reached, markable: waiting.filter((id) => isEnded(id) || ending.includes(id)) };
  }

  async #endedByMark(questions: string[]): Promise<string[]> {
    if (questions.length === 0) return [];
    const [answers, { user }] = await Promise.all([this.answers(questions), this.#ownJobs()]);
    return questions.filter((id) => !needsCancel(answers.get(id), user));
  }

  /**
   * Cancels a job that still waits although its question is marked as stopped, because it would
   * hold up the next one. A cancel reaches the whole chat, so no other question may be open.
   */
  async cancelStopped(): Promise<void> {
    const jobs = this.isShared ? await this.jobs() : undefined;
    if (!jobs?.some(({ state }) => state === "waiting")) return;
    const [questions, answers] = await this.#untilAnswered();
    const isStopped = (id?: string): boolean =>
      questions.some((row) => row.id === id && row.stopped);
    if (questionsOf(jobs).every(isStopped) && pending(questions, answers).length === 0)
      await this.#cancel();
  }

  /** Returns the number of cancelled jobs, or nothing if the chat cannot use CANCEL. */
  async #cancel(): Promise<number | undefined> {
    const hasOptedIn = this.hasMessages || this.tables.topic !== undefined;
    const options = hasOptedIn ? await this.#ownJobs() : {};
    try {
      // A higher role needs no `user_signals`, so no group would refuse its cancel.
      if (!hasOptedIn && (await this.#role()) !== "user") return undefined;
      return await this.client.cancel(this.#topic, this.chatId, options);
    } catch (error) {
      // The default topic may be missing or closed to users.
      if (isRefusal(error) && this.tables.topic === undefined) return undefined;
      throw error;
    }
  }

  /**
   * Cancels the jobs of the chat, and marks their questions. Throws if it may not stop one.
   * `wasShown` says that the page has shown a question.
   */
  async stop(wasShown: boolean): Promise<void> {
    // After the cancel, its worker may have answered, and a new question may have a job.
    const waiting = await this.waiting();
    // A failure here must not prevent the stop.
    const unapproved = await this.#unapproved(waiting).catch(() => undefined);
    // In this order, a chat never looks stopped while a job still holds up its next question.
    const { reached, markable } = await this.cancel(waiting);
    const marked = await this.#mark(
      markable,
      reached,
      reached.find((id) => id === unapproved),
    );
    const mayBeHidden = this.isShared && wasShown && waiting.length === 0;
    if (marked === waiting.length && !mayBeHidden) return;
    const [questions, answers] = await this.#untilAnswered();
    // A user who has lost the right to read the chat sees no question at all.
    const isHidden = mayBeHidden && questions.length === 0;
    if (isHidden || pending(questions, answers).some(({ id }) => waiting.includes(id))) {
      throw new PermissionDenied("you may not stop this answer", "PERMISSION_DENIED");
    }
  }

  /** Returns the number of questions that it has marked as stopped. */
  async #mark(ids: string[], cancelled: string[], unapproved?: string): Promise<number> {
    // No worker will answer these, so their streams must end without the marks too.
    const remember = (): void => cancelled.forEach((id) => this.unmarked.add(id));
    for (let waited = 0; ;) {
      try {
        if (unapproved) await this.#markUnapproved(unapproved);
        const marked = await this.markStopped(ids);
        if (marked < ids.length) remember();
        return marked;
      } catch (error) {
        remember();
        if (!(error instanceof DuetError) || error.code !== "RATE_LIMIT_EXCEEDED") throw error;
        const seconds = error.retryAfter ?? 1;
        waited += seconds;
        // The client itself has repeated a retryable one.
        if (error.retryable || waited > LIMITED_MAX_SECONDS) throw error;
        await pause(seconds);
      }
    }
  }

  async markStopped(ids: string[]): Promise<number> {
    if (ids.length === 0) return 0;
    const sql = `UPDATE ${this.#table} SET stopped = true WHERE id IN (${list(ids)})`;
    return (await this.client.sql(sql)).rowCount;
  }

  /** Cancels the jobs that would hold up an edit. Throws first if the user may not delete. */
  async cancelForEdit({ id }: MessageRow): Promise<void> {
    const waiting = await this.waiting();
    if (this.isShared || waiting.length > 0) {
      // The range is empty. An allow list may have an edit without this statement.
      await this.#remove(id, id).catch((error: unknown) => {
        if (!(error instanceof DuetError) || error.reason !== "NOT_LISTED") throw error;
      });
    }
    await this.markStopped((await this.cancel(waiting)).reached);
  }

  /** Deletes the exchanges from `first` until before `end`. */
  async #remove(first: string, end: string): Promise<void> {
    const sql = `${this.#removal("$2")} AND coalesce(reply_to, id) < $3`;
    await this.client.sql(sql, [this.chatId, first, end]);
  }

  #removal(first: string): string {
    return `DELETE FROM ${this.#table} WHERE chat_id = $1 AND coalesce(reply_to, id) >= ${first}`;
  }

  /** Inserts a question, which replaces `earlier` and the messages after it. Returns its id. */
  async ask({ body, file, message }: Question, earlier?: MessageRow): Promise<string> {
    const { client, chatId } = this;
    const params: unknown[] = [chatId, body];
    const bind = (value: unknown): string => `$${params.push(value)}`;
    const [column, value] = message ? [", ui_message", `, ${bind(json(message))}`] : ["", ""];
    const insert = (attachment: string): string =>
      `INSERT INTO ${this.#table} (chat_id, author, body, attachment${column})
       VALUES ($1, 'user', $2, ${attachment}${value}) RETURNING id`;
    if (!(file instanceof File)) {
      // This is one statement, because under policies only the file of a visible row can be copied.
      const asking = insert(bind(file));
      const sql = earlier ? `WITH gone AS (${this.#removal(bind(earlier.id))}) ${asking}` : asking;
      const { rows } = await client.sql(sql, params);
      return rows[0]?.id as string;
    }
    // A request with a file can have only one statement.
    const { rows } = await client.sql(insert("FILE('file')"), params, { files: { file } });
    const id = rows[0]?.id as string;
    if (earlier) await this.#remove(earlier.id, id);
    return id;
  }

  /** Returns the ids of the questions at the end of the chat that have no final answer. */
  async waiting(): Promise<string[]> {
    const [questions, answers] = await this.#untilAnswered();
    const open = questions.filter((row) => isQuestion(row) && !isFinal(answers.get(row.id)));
    return open.map(({ id }) => id);
  }

  /** Returns the last exchanges, back to one with a final answer, and to a shared chat's oldest job. */
  async #untilAnswered(): Promise<[MessageRow[], Map<string, MessageRow>]> {
    for (let count = RECENT_QUESTIONS; ; count *= 2) {
      const [questions, answers] = await this.exchanges(count);
      const open = questions.filter(({ id }) => !isFinal(answers.get(id)));
      if (open.length === count) continue;
      // The question of a redriven job can be much older.
      const hasMore = this.isShared && questions.length === count;
      const listed = hasMore ? questionsOf(await this.jobs().catch(() => undefined)) : [];
      if (!listed.some((id) => id && id < (questions[0]?.id ?? ""))) return [questions, answers];
    }
  }

  /** Returns the question that still waits for an approval, if its answer cannot prove that. */
  async #unapproved(questions: string[]): Promise<string | undefined> {
    const unclear = [...(await this.answers(questions))].filter(
      ([, answer]) => awaited(answer).length > 0 && !answer.ui_message?.unfinished,
    );
    const jobs = unclear.length > 0 ? await this.jobs() : undefined;
    const [id, answer] = unclear.find(([each]) => standingOf(jobs, each) === "waiting") ?? [];
    if (id === undefined) return undefined;
    // A job that has acted on the approval can wait too, as before a retry.
    const sql = `SELECT * FROM ${qualified(this.tables.tokens)} WHERE question = $1`;
    const { rows } = await this.client.sql<TokenRow>(sql, [id]);
    return streamed(rows, id, answer?.ui_message) ? undefined : id;
  }

  async #markUnapproved(id: string): Promise<void> {
    const row = await this.find(id);
    const message = row?.ui_message ?? { parts: [{ type: "text", text: row?.body }] };
    const sql = `UPDATE ${this.#table} SET stopped = true, ui_message = $2 WHERE id = $1`;
    try {
      await this.client.sql(sql, [id, json({ ...message, unapproved: true })]);
    } catch (error) {
      // Without the mark, the outcome of the call is shown as unknown.
      if (!isRefusal(error)) throw error;
    }
  }

  async #select(rest: string): Promise<MessageRow[]> {
    const sql = `SELECT * FROM ${this.#table} WHERE chat_id = ${literal(this.chatId)} ${rest}`;
    const { rows, columns } = await this.client.sql<MessageRow>(sql);
    this.hasMessages = columns.includes("ui_message");
    return rows.map((row) => (this.unmarked.has(row.id) ? { ...row, stopped: true } : row));
  }

  async #role(): Promise<string> {
    return (await this.client.request<{ user: { role: string } }>("/v1/api/auth/me")).user.role;
  }

  /** A role above `user` reaches its own jobs only if it names itself. */
  async #ownJobs(): Promise<{ user?: string }> {
    const { rows } = await this.client.sql<{ name: string }>("SELECT current_user AS name");
    return { user: rows[0]?.name };
  }
}

function awaitsAny(answer: MessageRow, responses: Approval[]): boolean {
  return awaited(answer).some(({ id }) => responses.some((each) => each.id === id));
}

function list(ids: string[]): string {
  return ids.map(literal).join(", ");
}
