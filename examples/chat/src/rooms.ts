// What the page and the worker for rooms have in common.

/** A row of `chat.members`. */
export interface Member {
  who: string;
  room: string;
}

/** A row of `chat.posts`. The agent's have no author. */
export interface Post {
  room: string;
  at: Date;
  id: string;
  author: string | null;
  body: string;
  reply_to: string | null;
  error: string | null;
}
