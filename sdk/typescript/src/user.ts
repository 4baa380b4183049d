// The user as whom a client acts, for as long as its tokens name the same one.

import { AuthenticationError } from "./errors.js";

/** What is known about the user of a token. Both fields are missing if nodes refuse the token. */
export interface Identity {
  /** The issuer and the subject of a JWT. */
  claims?: string;
  /** The name that a node has returned. */
  name?: string;
}

/** Calls and subscriptions hold their user, so that they never continue as another one. */
export class User {
  readonly #end = new AbortController();
  #trust = new AbortController();
  /** Aborted with an AuthenticationError when the user is no longer the one who is signed in. */
  readonly signal = this.#end.signal;
  /** False if the next request needs a new token. */
  hasToken = true;

  constructor(
    public token: string,
    public identity: Identity,
  ) {}

  /** Aborted when it becomes unknown whether the user is still signed in. */
  get trust(): AbortSignal {
    return this.#trust.signal;
  }

  /** Returns true if a token is this user's, or if this user has never had a valid one. */
  matches({ claims, name }: Identity): boolean {
    const own = this.identity;
    if (own.claims && claims) return own.claims === claims;
    return own.name === undefined ? !own.claims : own.name === name;
  }

  /** Interrupts the user's streams until there is a new token. */
  suspend(): void {
    if (!this.hasToken) return;
    const trust = this.#trust;
    [this.hasToken, this.#trust] = [false, new AbortController()];
    trust.abort();
  }

  end(): void {
    const message = "the user has signed out, or another user has signed in";
    this.#end.abort(new AuthenticationError(message, "INVALID_CREDENTIALS"));
  }
}

/** Returns the issuer and the subject of a JWT, or undefined for any other token. */
export function claimsOf(token: string): string | undefined {
  try {
    const payload = (token.split(".")[1] ?? "").replaceAll("-", "+").replaceAll("_", "/");
    const { iss, sub } = JSON.parse(atob(payload)) as Record<string, unknown>;
    return typeof sub === "string" ? JSON.stringify([iss, sub]) : undefined;
  } catch {
    return undefined;
  }
}
