import assert from "node:assert/strict";
import { test } from "node:test";

import { Transcript } from "../dist/transcript.js";

test("a new attempt waits for a stream that is running", () => {
  const transcript = new Transcript("lease");
  const [slow, broken, good, last] = [0, 1, 2, 3].map((at) => ({ isVoid: () => at === 1 }));
  transcript.add(slow);
  transcript.add(broken);
  assert.equal(transcript.add(good).attempt, "lease");
  [slow.text, good.text] = ["slow ", "good"];
  const { attempt, repeated } = transcript.add(last);
  assert.deepEqual([attempt, repeated], ["lease.000001", "slow good"]);
});
