// The script of the page with rooms.

import { useLiveRows } from "duetdb/react";
import type { ReactNode } from "react";

import type { Member } from "../src/rooms.js";
import { show } from "./app.js";
import { Chat, useFragment, type ChatProps } from "./chat.js";
import { Room, roomOf, Rooms } from "./room.js";

function ChatWithRooms(props: ChatProps): ReactNode {
  const { db, user } = props;
  const room = roomOf(useFragment());
  const members = useLiveRows<Member>(db, "chat.members").rows;
  return (
    <Chat {...props} links={<Rooms {...{ db, user, room, members }} />}>
      {room ? <Room key={room} {...{ db, user, room, members }} /> : null}
    </Chat>
  );
}

await show(ChatWithRooms);
