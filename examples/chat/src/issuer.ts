// Finds the OpenID provider in DUET_OIDC, which is also the variable of the nodes.

import type { Issuer } from "./shared.js";

const DISCOVERY_MAX_MS = 10_000;

/** Returns the first provider, or nothing if there is none. Throws if it does not respond. */
export async function findIssuer(): Promise<Issuer | undefined> {
  const { DUET_OIDC = "", OIDC_CLIENT_ID, OIDC_SCOPE } = process.env;
  const provider = DUET_OIDC.split(";").find((text) => text.trim());
  if (!provider) return undefined;
  const parts = provider.split(",").map((part) => part.trim());
  const all = (key: string): string[] =>
    parts.filter((part) => part.startsWith(`${key}=`)).map((part) => part.slice(key.length + 1));
  const [[name], [issuer], audiences] = [all("name"), all("issuer"), all("audience")];
  const named = audiences.find((audience) => audience !== "*");
  const clientId = OIDC_CLIENT_ID || named;
  if (!name || !issuer || !clientId) {
    throw new Error("DUET_OIDC needs name=…,issuer=…,audience=CLIENT_ID; or set OIDC_CLIENT_ID");
  }
  return {
    name,
    clientId,
    scope: OIDC_SCOPE || "openid profile email",
    api: audiences.includes(clientId) ? undefined : (named ?? "*"),
    metadata: await discover(`${issuer.replace(/\/$/, "")}/.well-known/openid-configuration`),
  };
}

async function discover(url: string): Promise<Issuer["metadata"]> {
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(DISCOVERY_MAX_MS) });
    if (!response.ok) throw new Error(`HTTP ${response.status}`);
    return (await response.json()) as Issuer["metadata"];
  } catch (cause) {
    throw new Error(`cannot read ${url}; check the issuer in DUET_OIDC`, { cause });
  }
}
