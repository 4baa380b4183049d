// The script of the page.

import { show } from "./app.js";
import { Chat } from "./chat.js";

await show(Chat);
