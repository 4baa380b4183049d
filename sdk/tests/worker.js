// A worker for test_kills.py. It prints a line at each step, at which the test may kill it.

import { Client } from "duetdb";

const REPLY = "INSERT INTO messages (chat_id, author, reply_to, body) VALUES ($1, 'agent', $2, $3)";

async function* model(job) {
  for (const word of [job.row.body, " for ", job.user, ` by ${process.pid}`]) {
    console.log("token");
    yield word;
    await job.query("SELECT count(*) FROM tokens WHERE question = $1", [job.row.id]);
  }
}

async function answer(job) {
  job.write(REPLY, [job.row.chat_id, job.row.id, await job.stream(model(job), "tokens")]);
  console.log("answer");
}

const db = new Client(undefined, { namespace: process.argv[2] });
await db.worker("questions", "agent", answer, { concurrency: 8, leaseSeconds: 2 }).run();
