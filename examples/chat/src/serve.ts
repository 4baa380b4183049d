// Serves the page for the nodes in DUET_URL. An argument is shown below the form for logging in.

import { model } from "./provider.js";
import { serveSite } from "./site.js";

const nodes = (process.env.DUET_URL ?? "http://127.0.0.1:8080").split(",");
console.log(`Open ${await serveSite("main.tsx", { nodes, model, hint: process.argv[2] })}`);
