// The worker's side of approvals.

import { WaitTimeout } from "../errors.js";
import type { Job, WaitOptions } from "../job.js";
import { approvals, isRecord, responded, type Approval, type ChatMessage } from "../parts.js";
import { approvalSignal } from "./table.js";

/**
 * Waits for the user's response to each request for approval in a message, which a step must have
 * stored as the answer. Returns the message with the responses, for the next call of the model, or
 * undefined if it has no request. Each request is denied after `timeoutSeconds`.
 */
export async function waitForApprovals<M extends ChatMessage>(
  job: Pick<Job, "waitFor">,
  message: M,
  options: WaitOptions = {},
): Promise<M | undefined> {
  const wait = async (name: string): Promise<Response> => ({
    value: await job.waitFor(name, options),
  });
  return (await waitForResponses(message, wait))?.message;
}

interface Response {
  value: unknown;
  sender?: string;
}

/** Works like `waitForApprovals`, and also returns the senders by the ids of the approvals. */
export async function waitForResponses<M extends ChatMessage>(
  message: M,
  wait: (signal: string) => Promise<Response>,
): Promise<{ message: M; decidedBy: Record<string, string> } | undefined> {
  const responses: Approval[] = [];
  const decidedBy: Record<string, string> = {};
  for (const { id } of approvals(message, "approval-requested")) {
    let response: Response = { value: { reason: "The user has not responded in time." } };
    try {
      response = await wait(approvalSignal(id));
    } catch (error) {
      if (!(error instanceof WaitTimeout)) throw error;
    }
    const { value, sender } = response;
    if (sender !== undefined) decidedBy[id] = sender;
    // A user can send any value, so take nothing else from it.
    const { approved, reason } = isRecord(value) ? value : ({} as Partial<Approval>);
    const given = typeof reason === "string" ? { reason } : {};
    responses.push({ id, approved: approved === true, ...given });
  }
  return responses.length > 0 ? { message: responded(message, responses), decidedBy } : undefined;
}
