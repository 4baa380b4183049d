// Signs in at an OpenID provider, with the code flow and PKCE. The nodes verify its tokens.

import { Client } from "duetdb";
import { UserManager, type User } from "oidc-client-ts";

import type { Issuer } from "../src/shared.js";
import type { Method, Session } from "./login.js";

/** A token is renewed when it has less time left. */
const RENEW_SECONDS = 30;

export function openId(nodes: string[], { clientId, scope, api, metadata }: Issuer): Method {
  const here = location.origin + location.pathname;
  const manager = new UserManager({
    authority: metadata.issuer,
    metadata,
    client_id: clientId,
    scope,
    redirect_uri: here,
    post_logout_redirect_uri: here,
    extraQueryParams: api && api !== "*" ? { audience: api } : {},
    // `token` renews on demand, which also works after a tab has slept.
    automaticSilentRenew: false,
  });
  let renewal: Promise<User | null> | undefined;

  async function token(): Promise<string | undefined> {
    let user = await manager.getUser();
    const expiresAt = api ? user?.expires_at : user?.profile.exp;
    if (user?.refresh_token && expiresAt && expiresAt - Date.now() / 1000 < RENEW_SECONDS) {
      // A refresh token may be valid only once. If renewing fails, the node decides on the old token.
      renewal ??= manager.signinSilent().finally(() => (renewal = undefined));
      user = (await renewal.catch(() => null)) ?? user;
    }
    return api ? user?.access_token : user?.id_token;
  }

  /** Exchanges the code with which the provider has sent the browser back. */
  async function complete(): Promise<void> {
    const { href } = location;
    history.replaceState(null, "", here);
    const { state } = await manager.signinRedirectCallback(href);
    history.replaceState(null, "", here + String(state));
  }

  return {
    async resume(): Promise<Session | undefined> {
      if (new URLSearchParams(location.search).has("state")) await complete();
      const profile = (await manager.getUser())?.profile;
      if (!profile) return undefined;
      const db = new Client(nodes, { token });
      const { rows } = await db.sql<{ name: string }>("SELECT current_user AS name");
      const user = rows[0]!.name;
      return { db, user, displayName: profile.name ?? profile.email ?? user };
    },
    logIn: () => manager.signinRedirect({ state: location.hash }),
    forget: () => manager.removeUser(),
    logOut: () =>
      metadata.end_session_endpoint ? manager.signoutRedirect() : manager.removeUser(),
  };
}
