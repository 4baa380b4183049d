// Verifies the signatures of Standard Webhooks, version 1.

type Bytes = Uint8Array<ArrayBuffer>;

const PREFIX = "whsec_";
const [SECRET_MIN_BYTES, SECRET_MAX_BYTES] = [24, 64];
/** A request whose time differs more from this clock is refused. */
const TOLERANCE_SECONDS = 300;
/** Further signatures of a request are ignored, because anybody can send them. */
const SIGNATURES_MAX = 16;
const HMAC = { name: "HMAC", hash: "SHA-256" };

/** Returns no bytes for a text that is not base64. */
function fromBase64(text: string): Bytes {
  try {
    return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
  } catch {
    return new Uint8Array();
  }
}

/** Returns the key of a secret. Its TypeError does not show the secret. */
export function keyOf(secret: string): Bytes {
  const key = fromBase64(secret.startsWith(PREFIX) ? secret.slice(PREFIX.length) : "");
  if (key.length >= SECRET_MIN_BYTES && key.length <= SECRET_MAX_BYTES) return key;
  throw new TypeError(
    `the secret must be ${PREFIX} and the base64 of ${SECRET_MIN_BYTES} to ${SECRET_MAX_BYTES} ` +
      "bytes; pass the wake_secret of the group",
  );
}

/** Returns true if a request is recent, and any of its signatures was made with any of the keys. */
export async function isSigned(headers: Headers, body: Blob, keys: Bytes[]): Promise<boolean> {
  const [id, timestamp] = [headers.get("webhook-id"), headers.get("webhook-timestamp") ?? ""];
  if (!id || !/^\d+$/.test(timestamp)) return false;
  if (Math.abs(Date.now() / 1000 - Number(timestamp)) > TOLERANCE_SECONDS) return false;
  const content = await new Blob([`${id}.${timestamp}.`, body]).arrayBuffer();
  const signatures = (headers.get("webhook-signature") ?? "")
    .split(" ", SIGNATURES_MAX)
    .filter((each) => each.startsWith("v1,"))
    .map((each) => fromBase64(each.slice("v1,".length)));
  for (const bytes of keys) {
    const key = await crypto.subtle.importKey("raw", bytes, HMAC, false, ["verify"]);
    for (const signature of signatures) {
      // `verify` compares in constant time.
      if (await crypto.subtle.verify(HMAC, key, signature, content)) return true;
    }
  }
  return false;
}
