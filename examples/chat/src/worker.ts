// The worker. Any number of them can run; each finds the cluster through DUET_URL.

import { Client } from "duetdb";

import { agent } from "./agent.js";
import { languageModel } from "./model.js";

const handler = agent(languageModel);
await new Client().worker("chat.questions", "agent", handler, { leaseSeconds: 6 }).run();
