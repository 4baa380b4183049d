"""What the user of an agent does and sees."""

TODO = "INSERT INTO todos (title) VALUES ($1)"


def ask(user, text, chat="c", file=None):
    sql = "INSERT INTO messages (chat_id, author, body, attachment) VALUES ($1, 'user', $2, {})"
    user.sql(sql.format("FILE('f')" if file else "NULL"), [chat, text], files=file and {"f": file})


def answer(user, chat="c"):
    sql = "SELECT * FROM messages WHERE chat_id = $1 AND reply_to IS NOT NULL ORDER BY reply_to"
    return user.sql(sql, [chat])[-1]


def calls(user, field, chat="c"):
    """Returns a field of each call in the last answer."""
    parts = answer(user, chat)["ui_message"]["parts"]
    return [part.get(field) for part in parts if "toolCallId" in part]


def respond(user, *values, chat="c"):
    for approval, value in zip(filter(None, calls(user, "approval", chat)), values, strict=True):
        assert user.signal("questions", chat, f"approval:{approval['id']}", value) == 1


def todos(user):
    return sorted(row["title"] for row in user.sql("SELECT title FROM todos"))
