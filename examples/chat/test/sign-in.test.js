// Signs in to the page of a new project in Chromium, at an OpenID provider on this machine.

import assert from "node:assert/strict";
import { createHash, generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";

import { launchBrowser } from "../../../sdk/typescript/test/chromium.js";
import { listen } from "./model.js";
import { press, send, shows } from "./page.js";
import { Project, WORKERS } from "./project.js";

const ECHO = "No model is configured, so I only echo. You wrote: ";

/** A provider that signs in the user `sub` without asking. It checks the verifier of PKCE. */
class Provider {
  sub = "ann";
  /** The lifetime of the tokens that a code brings. */
  seconds = 3600;
  /** Replaces parameters of the redirect to the page. */
  response = {};
  /** The paths of the requests, or the grants of those for tokens. */
  log = [];
  #keys = generateKeyPairSync("rsa", { modulusLength: 2048 });
  #grants = new Map();
  server = createServer(async (request, response) => {
    const { pathname, searchParams } = new URL(request.url, this.url);
    const form = new URLSearchParams(await text(request));
    const params = Object.fromEntries([...searchParams, ...form]);
    this.log.push(params.grant_type ?? pathname);
    const result = this.#respond(pathname, params);
    if (typeof result === "string") return response.writeHead(302, { Location: result }).end();
    const headers = { "Content-Type": "application/json", "Access-Control-Allow-Origin": "*" };
    response.writeHead(result.error ? 400 : 200, headers).end(JSON.stringify(result));
  });

  #respond(path, params) {
    const { url, sub } = this;
    if (path === "/keys")
      return { keys: [{ ...this.#keys.publicKey.export({ format: "jwk" }), kid: "1" }] };
    if (path === "/token") return this.#tokens(params);
    if (path === "/logout") return params.post_logout_redirect_uri;
    if (path === "/authorize") {
      const query = {
        code: this.#grant({ ...params, sub }),
        state: params.state,
        ...this.response,
      };
      return `${params.redirect_uri}?${new URLSearchParams(query)}`;
    }
    return {
      issuer: url,
      jwks_uri: `${url}/keys`,
      authorization_endpoint: `${url}/authorize`,
      token_endpoint: `${url}/token`,
      end_session_endpoint: `${url}/logout`,
    };
  }

  #grant(request) {
    const id = randomUUID();
    this.#grants.set(id, request);
    return id;
  }

  #tokens({ code, code_verifier = "", refresh_token }) {
    const grant = this.#grants.get(code ?? refresh_token);
    this.#grants.delete(code ?? refresh_token);
    const challenge = createHash("sha256").update(code_verifier).digest("base64url");
    if (!grant || (code && grant.code_challenge !== challenge)) return { error: "invalid_grant" };
    const seconds = code ? this.seconds : 3600;
    const claims = { iss: this.url, sub: grant.sub, exp: Math.floor(Date.now() / 1000) + seconds };
    return {
      token_type: "Bearer",
      expires_in: seconds,
      id_token: this.#signed({ ...claims, aud: grant.client_id, name: grant.sub.toUpperCase() }),
      access_token: grant.audience ? this.#signed({ ...claims, aud: grant.audience }) : "opaque",
      refresh_token: this.#grant(grant),
    };
  }

  #signed(claims) {
    const encode = (part) => Buffer.from(JSON.stringify(part)).toString("base64url");
    const content = `${encode({ alg: "RS256", kid: "1" })}.${encode(claims)}`;
    const signature = sign("sha256", Buffer.from(content), this.#keys.privateKey);
    return `${content}.${signature.toString("base64url")}`;
  }
}

for (const [language, worker] of Object.entries(WORKERS)) {
  describe(`signing in to a project in ${language}`, { timeout: 300_000 }, () => {
    const [project, provider] = [new Project(), new Provider()];
    let browser, url, DUET_OIDC;

    before(async () => {
      [provider.url, browser] = [await listen(provider.server), await launchBrowser()];
      DUET_OIDC = `name=acme, issuer=${provider.url}, audience=chat`;
      await project.startNode({ DUET_OIDC });
      await project.startWorker([...worker, "--allow-echo"]);
      url = await project.startPage({ DUET_OIDC });
    });

    after(async () => {
      await browser?.close();
      await project.stop();
      provider.server.close().closeAllConnections();
    });

    async function signIn(t, at, settings) {
      Object.assign(provider, { seconds: 3600, response: {}, log: [], ...settings });
      const page = await browser.newPage();
      t.after(() => page.close());
      await page.goto(at);
      await press(page, "Sign in with acme");
      return page;
    }

    test("a user returns to their chat, and the next one sees nothing of it", async (t) => {
      const page = await signIn(t, `${url}#mine`, { sub: "ann" });
      await send(page, "a b c d e f g");
      await shows(page, `${ECHO}a b c d e f g`, { busy: false });
      assert.equal(page.url(), `${url}#mine`);
      await page.reload();
      await page.getByRole("link", { name: "a b c d e f", exact: true }).waitFor();
      assert.equal(await page.locator("footer").innerText(), "ANN");
      const { rows } = await project.root.sql("SELECT id FROM chat.chats", [], {
        asUser: "oidc:acme:ann",
      });
      assert.deepEqual(rows, [{ id: "mine" }]);

      await Promise.all([page.waitForEvent("load"), press(page, "Log out")]);
      assert(provider.log.includes("/logout"));
      provider.sub = "zoe";
      await press(page, "Sign in with acme");
      await page.getByText("Your chats will appear here.").waitFor();
      await send(page, "Hi");
      await page.locator(".entry").hover();
      await press(page, "Delete");
      await press(page.getByRole("dialog"), "Delete");
      await page.getByText("Your chats will appear here.").waitFor();
    });

    // The rest does not depend on the worker.
    if (language !== "TypeScript") return;

    test("a token is renewed once before it expires", async (t) => {
      const page = await signIn(t, url, { sub: "bea", seconds: 20 });
      await send(page, "Hi");
      await shows(page, `${ECHO}Hi`, { busy: false });
      assert.equal(provider.log.filter((it) => it === "refresh_token").length, 1);
    });

    test("a refusal or a foreign state signs nobody in", async (t) => {
      for (const [response, message] of [
        [{ error: "access_denied", error_description: "<b>No</b>" }, /^<b>No<\/b>$/],
        [{ state: "foreign" }, /state/],
      ]) {
        const page = await signIn(t, url, { response });
        assert.match(await page.getByRole("alert").innerText(), message);
        assert(!provider.log.includes("authorization_code"));
        assert.equal(await page.getByLabel("Password").count(), 0);
      }
    });

    test("with OIDC_CLIENT_ID, the page sends the access token for the audience", async (t) => {
      const other = await project.startPage({ DUET_OIDC, OIDC_CLIENT_ID: "browser" });
      const page = await signIn(t, other, { sub: "cat" });
      await page.getByRole("status").getByText("Live").waitFor();
    });
  });
}
