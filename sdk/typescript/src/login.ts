// Gets the tokens of a client, and notices when they belong to another user.

import { AuthenticationError, DuetError } from "./errors.js";
import { isBrowser, notify } from "./platform.js";
import { NoToken, Renewal, withOutcome, type Waiter } from "./renewal.js";
import type { Request } from "./request.js";
import { claimsOf, User, type Identity } from "./user.js";

type Token = string | null | undefined;

export interface Credentials {
  user?: string;
  password?: string;
  /**
   * An API key or a token, or a function that returns one, and nothing if nobody is signed in. A
   * browser calls it before each call. Elsewhere, it is called after a refusal or `forgetToken`.
   */
  token?: string | (() => Token | Promise<Token>);
  /** Called when a node has refused the token, so that a token function can drop its copy. */
  onTokenRefused?: () => void;
  /** The result of `login`, with which a page stays logged in without keeping the password. */
  refreshToken?: string;
}

/** The credentials of a client, and its current user. */
export class Login {
  readonly #credentials: Credentials;
  readonly #hasFunction: boolean;
  readonly #asksForEachCall: boolean;
  readonly #origin: Login | undefined;
  #current: User | undefined;
  #renewal: Renewal | undefined;
  /** Questions for a token have numbers, because their answers can come in another order. */
  #asked = 0;
  #answered = 0;
  /** The number of the first question after `forget`. */
  #wanted = 0;

  /** With another login as its `source`, it shares the token, but no renewal in flight. */
  constructor(
    source: Credentials | Login,
    private readonly json: <T>(request: Request) => Promise<T>,
  ) {
    if (source instanceof Login && source.#answered >= source.#wanted) {
      [this.#origin, this.#current] = [source, source.#current];
    }
    this.#credentials = source instanceof Login ? source.#credentials : source;
    this.#hasFunction = typeof this.#credentials.token === "function";
    this.#asksForEachCall = this.#hasFunction && isBrowser();
  }

  get refreshToken(): string | undefined {
    return this.#credentials.refreshToken;
  }

  /** True if the program supplies the tokens, so that the client never logs in. */
  get hasGivenToken(): boolean {
    return Boolean(this.#credentials.token);
  }

  /** Prevents further logins, and waits for one that is in flight. */
  async forgetPassword(): Promise<void> {
    this.#credentials.password = undefined;
    // If that login fails, there is nothing to end.
    if (this.#renewal?.isOver === false) await this.#renewal.wait({}).catch(() => undefined);
  }

  /** Makes the next call ask for a token. */
  forget(): void {
    [this.#wanted, this.#renewal] = [this.#asked + 1, undefined];
  }

  /** Returns the user for a new call of the program. */
  async userOfCall(waiter: Waiter): Promise<User> {
    try {
      // An answer that is already on its way may be that of the previous user.
      return await (this.#asksForEachCall ? this.#renew().wait(waiter) : this.user(waiter));
    } catch (error) {
      const isSignedOut = error instanceof NoToken && error.obstacle === "signedOut";
      throw isSignedOut ? withOutcome(error.cause, false) : error;
    }
  }

  /** Returns the current user. Concurrent requests share one login and its result. */
  async user(waiter: Waiter): Promise<User> {
    if (this.#current?.hasToken && this.#answered >= this.#wanted) return this.#current;
    if (!this.#renewal || this.#renewal.isOver) this.#renewal = this.#renew();
    return this.#renewal.wait(waiter);
  }

  /** Returns a token of this user. Throws an AuthenticationError if there is only another's. */
  async token(user: User, waiter: Waiter): Promise<string> {
    if (!user.hasToken && !user.signal.aborted) await this.user(waiter);
    if (!user.hasToken && user.signal.aborted) throw withOutcome(user.signal.reason, false);
    return user.token;
  }

  /** Notes that a node has refused a token. */
  refuse(user: User, token: string): void {
    if (!user.hasToken || user.token !== token) return;
    user.hasToken = false;
    if (user === this.#current) notify(() => this.#credentials.onTokenRefused?.());
  }

  #renew(): Renewal {
    return new Renewal(async (signal) => {
      const number = ++this.#asked;
      const token = await (this.#hasFunction ? this.#ask(number) : this.#logIn(signal));
      return this.#accept(number, token, await this.#identify(number, token, signal));
    }, this.#hasFunction);
  }

  /** Returns true if an answer can name another user. Otherwise it only replaces the token. */
  #mayChangeUser(number: number): boolean {
    const isInDoubt = this.#answered < this.#wanted || number < this.#answered;
    return this.#asksForEachCall || (this.#hasFunction && isInDoubt);
  }

  /** Calls the token function. */
  async #ask(number: number): Promise<string> {
    const decides = (): boolean => this.#mayChangeUser(number) && number > this.#answered;
    const ask = this.#credentials.token as () => Token | Promise<Token>;
    let token;
    try {
      token = await ask();
    } catch (error) {
      // An AuthenticationError is final: the function's own credentials were refused.
      const isFinal = error instanceof AuthenticationError;
      if (decides() && isFinal) this.#replace(number, undefined);
      else if (decides()) this.#current?.suspend();
      throw isFinal ? error : new NoToken(error, "function");
    }
    if (token) return String(token);
    const obstacle = this.#mayChangeUser(number) ? "signedOut" : "function";
    if (decides()) this.#replace(number, undefined);
    const message = "the token function has returned no token; sign in first";
    throw new NoToken(new AuthenticationError(message, "MISSING_AUTHORIZATION"), obstacle);
  }

  async #logIn(signal: AbortSignal): Promise<string> {
    const { token, user, password, refreshToken } = this.#credentials;
    if (token) return token as string;
    const headers = { Authorization: `Bearer ${refreshToken}` };
    const request = password
      ? { path: "/v1/api/auth/login", body: { user, password } }
      : { path: "/v1/api/auth/refresh", body: {}, headers };
    type Tokens = { access_token: string; refresh_token?: string };
    const tokens = await this.#send<Tokens>({ ...request, signal }, "access_token");
    this.#credentials.refreshToken = tokens.refresh_token ?? refreshToken;
    return tokens.access_token;
  }

  /** Finds the user of a token while it is valid, so that later ones can be compared with it. */
  async #identify(number: number, token: string, signal: AbortSignal): Promise<Identity> {
    const known = this.#current;
    if (!this.#hasFunction) return {};
    if (known?.token === token) return known.identity;
    const claims = claimsOf(token);
    const isCompared = known !== undefined && this.#mayChangeUser(number);
    if (claims && (!isCompared || known.identity.claims)) return { claims };
    if (isCompared) known.identity.name ??= await this.#name(known.token, signal);
    return { claims, name: await this.#name(token, signal) };
  }

  /** Returns the name of the user of a token, or undefined if the token is refused. */
  async #name(token: string, signal: AbortSignal): Promise<string | undefined> {
    const headers = { Authorization: `Bearer ${token}` };
    try {
      const request = { path: "/v1/api/auth/me", headers, signal };
      return (await this.#send<{ user: { id: string } }>(request, "user")).user.id;
    } catch (error) {
      if (error instanceof AuthenticationError) return undefined;
      throw error;
    }
  }

  #accept(number: number, token: string, identity: Identity): User {
    const current = this.#current;
    const isSame = current && (!this.#mayChangeUser(number) || current.matches(identity));
    const user = isSame ? current : new User(token, identity);
    if (number > this.#answered) {
      [user.token, user.identity, user.hasToken] = [token, identity, true];
      this.#replace(number, user);
    } else if (!isSame) {
      // The call that has asked still runs as its user, who has signed out meanwhile.
      user.end();
    }
    return user;
  }

  #replace(number: number, user: User | undefined): void {
    const earlier = this.#current;
    [this.#answered, this.#current] = [number, user];
    if (this.#origin) this.#origin.#current ??= user;
    if (earlier !== user) earlier?.end();
  }

  /** A node's response has this field. */
  async #send<T>(request: Request, field: string): Promise<T> {
    try {
      return await this.json<T>({ ...request, isLogin: true, isGenuine: (body) => field in body });
    } catch (error) {
      if (error instanceof NoToken) throw error;
      throw error instanceof DuetError && error.retryable ? new NoToken(error, "cluster") : error;
    }
  }
}
