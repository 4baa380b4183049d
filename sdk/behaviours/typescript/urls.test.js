import assert from "node:assert/strict";
import { test } from "node:test";

import { Client } from "duetdb";

import { answers, ask, drain, proxy, REPLY, setUp, URLS, watch } from "./support.js";

test("a_url_can_have_a_path", async (t) => {
  const { url } = await proxy(t, undefined, URLS[0], "/a/duet");
  for (const end of ["", "/"]) {
    const { root, ns } = await setUp();
    await root.sql("CREATE TABLE t (file FILE)");
    const db = new Client(url + end, { namespace: ns });
    await db.sql("INSERT INTO t VALUES (FILE('f'))", [], { files: { f: new Blob(["content"]) } });
    const live = watch(t, db.live("t"));
    await live.has(1);
    assert.equal(await (await db.download("t", live.now().rows[0].file)).text(), "content");
    await ask(db, "a");
    await drain(db, (job) => job.write(REPLY, [job.key]));
    assert.deepEqual(await answers(db), ["a"]);
  }
});
