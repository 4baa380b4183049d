/** A provider's response to a request that breaks `rule`. With `events`, it is a stream. */
export class Refusal extends Error {
  constructor(rule, { status = 400, headers, body, events }) {
    super(`${rule}: ${JSON.stringify(body ?? events)}`);
    Object.assign(this, { rule, status, headers, body, events });
  }
}
