// The workers for answers and titles. Any number of these processes can run; each finds the
// cluster through DUET_URL.

import { Client } from "duetdb";

import { agent } from "./agent.js";
import { echo } from "./echo.js";
import { languageModel, titleModel } from "./model.js";
import { titles } from "./titles.js";

if (languageModel === echo && !process.argv.includes("--allow-echo")) {
  console.error(
    "no model is configured: set OPENAI_BASE_URL, OPENAI_MODEL and OPENAI_API_KEY, " +
      "or use `duet dev`, whose worker echoes without them",
  );
  process.exit(1);
}

const db = new Client();
await Promise.all([
  db.worker("chat.questions", "agent", agent(languageModel), { leaseSeconds: 6 }).run(),
  db.worker("chat.titles", "titles", titles(titleModel), { timeoutSeconds: 60 }).run(),
]);
