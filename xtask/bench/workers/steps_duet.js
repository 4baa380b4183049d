// Runs the job of steps_job.py in Duet. steps.py gives the arguments.

const [sdk, urls, user, password, schema, concurrency] = process.argv.slice(2);
const { Client } = await import(sdk);

const STEPS = 10;
const BODY = "x".repeat(200);
const INSERT = `INSERT INTO ${schema}.written (job, step, body) VALUES ($1, $2, $3)`;
let begun = 0;

/** @param {import("duetdb").Job} job */
async function handle(job) {
  for (let step = 0; step < STEPS; step++) {
    await job.step(`step-${step}`, () => {
      if (++begun % STEPS === 0) process.stdout.write(".");
      job.write(INSERT, [job.row.id, step, BODY]);
      return step;
    });
  }
}

const db = new Client(urls.split(","), { user, password });
await db.worker(`${schema}.work`, "agent", handle, { concurrency: Number(concurrency) }).run();
