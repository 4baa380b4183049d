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
  const responses: Approval[] = [];
  for (const { id } of approvals(message, "approval-requested")) {
    let value: unknown = { reason: "The user has not responded in time." };
    try {
      value = await job.waitFor(approvalSignal(id), options);
    } catch (error) {
      if (!(error instanceof WaitTimeout)) throw error;
    }
    // A user can send any value, so take nothing else from it.
    const { approved, reason } = isRecord(value) ? value : ({} as Partial<Approval>);
    const given = typeof reason === "string" ? { reason } : {};
    responses.push({ id, approved: approved === true, ...given });
  }
  return responses.length > 0 ? responded(message, responses) : undefined;
}
