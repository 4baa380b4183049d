"""The history that an agent's model gets, and what the agent does if a provider refuses it."""

import json
import re
from base64 import b64encode
from unittest.mock import patch

from agent_chat import answer, ask, respond
from agent_mock import PNG, Mock, refusal
from agent_model import TABLES
from helpers import one_attempt
from pydantic_ai import Agent, BinaryContent, RunContext, Tool
from pydantic_ai.exceptions import ModelHTTPError
from pydantic_ai.models.function import DeltaThinkingPart, DeltaToolCall, FunctionModel

from duetdb import AsyncJob, Upload
from duetdb.pydantic_ai import chat_agent
from harness import ROOT, group, until

LOOK = [["look", {}]]


def fill(user, *exchanges, chat="c"):
    """Stores answered questions, which start no job. An answer is a text or a list of parts."""
    sql = """INSERT INTO messages (id, chat_id, author, reply_to, body, ui_message)
             VALUES ($1, $2, 'guest', NULL, $3, NULL),
                    ($1 || '-answer', $2, 'agent', $1, '', $4::json)"""
    parts = [it if isinstance(it, list) else [{"type": "text", "text": it}] for _, it in exchanges]
    rows = enumerate(zip(exchanges, parts, strict=True))
    user.batch((sql, [f"00{chat}{at:04}", chat, it[0], {"parts": each}]) for at, (it, each) in rows)


def called(output, **given):
    fields = {"toolCallId": "a", "state": "output-available", "input": given, "output": output}
    return [{"type": "tool-look"} | fields]


def context_of(characters):
    def refuse(request):
        if len(json.dumps(request["messages"])) > characters:
            return refusal(400, "request (931 tokens) exceeds the available context size")

    return refuse


def test_an_agent_halves_a_history_that_exceeds_the_context(root, alice, ns, run):
    one_attempt(root, ns)
    fill(alice, *[(f"<{at}> " + "x" * 400, called("y" * 400)) for at in range(8)])
    mock = Mock(LOOK, "Done", refuse=context_of(3000))
    look = Tool(lambda: "found", name="look", requires_approval=True)
    handler = chat_agent(Agent(mock.model, tools=[look], system_prompt="Be brief."), tables=TABLES)
    ask(alice, "Why?")
    run(handler)
    assert len(mock.requests) == 3
    respond(alice, {"approved": True})
    run(handler)
    assert (answer(alice)["body"], len(mock.requests)) == ("Done", 4)
    shown = [text in mock.sent for text in ["Be brief.", "left out", "<7>", "<0>"]]
    assert shown == [True, True, True, False]
    ask(alice, "z" * 4000)
    run(handler)
    assert answer(alice)["error"] == "the question is too long for the model"
    assert [each["role"] for each in mock.requests[-1]["messages"]] == ["system", "user"]
    for refused in [refusal(413), refusal(400, "is longer than the maximum model length of 9")]:
        ask(alice, "Why?", "d")
        run(Mock(refused).handler(history_messages=0))
        assert answer(alice, "d")["error"] == "the question is too long for the model"


def test_an_agent_leaves_out_earlier_files_that_a_model_refuses(root, alice, ns, run):
    def refuse(request):
        return "image_url" in str(request) and refusal(500, "image input is not supported")

    one_attempt(root, ns)
    seeing, blind = Mock(LOOK, "Done"), Mock(refuse=refuse)
    ask(alice, "What?", file=Upload(PNG, "a.bin"))
    ask(alice, "And?")
    run(seeing.handler(Tool(lambda: BinaryContent(PNG, media_type="image/png"), name="look")))
    # The question's, that of the earlier tool, and that of this answer's tool.
    encoded = b64encode(PNG).decode()
    assert (
        seeing.sent.count(f"data:image/png;base64,{encoded}") == seeing.sent.count(encoded[:8]) == 3
    )
    ask(alice, "Now?")
    run(blind.handler())
    assert (answer(alice)["body"], len(blind.requests)) == ("Done", 2)
    ask(alice, "This?", file=Upload(PNG, "b.png"))
    run(blind.handler())
    assert (answer(alice)["error"], blind.sent.count(encoded)) == ("An error occurred.", 1)


def test_an_agent_sends_back_only_reasoning_that_stays_valid(root, alice, ns, run):
    sent = []

    async def signing(messages, info):
        thoughts = [
            it.content for each in messages for it in each.parts if it.part_kind == "thinking"
        ]
        sent.append(thoughts)
        if thoughts:
            raise ModelHTTPError(400, "claude", "Invalid `signature` in `thinking` block")
        yield {0: DeltaThinkingPart(content="Signed", signature="s")}
        yield "Done" if len(sent) > 1 else {1: DeltaToolCall("look", "{}")}

    def refuse(request):
        if any("tool_calls" in it and "reasoning_content" not in it for it in request["messages"]):
            return refusal(400, "The `reasoning_content` must be passed back to the API.")

    one_attempt(root, ns)
    look = Tool(lambda: "found", name="look")
    plain = Mock({"calls": LOOK, "reasoning_content": "Plain"}, "Done", refuse=refuse)
    signed = chat_agent(Agent(FunctionModel(stream_function=signing), tools=[look]), tables=TABLES)
    for handler in [plain.handler(look), signed, plain.handler(look)]:
        ask(alice, "Why?")
        run(handler)
        assert answer(alice)["body"] == "Done"
    assert sent == [[], ["Signed"], []]
    turns = [each for each in plain.requests[-1]["messages"] if "tool_calls" in each]
    assert [each["reasoning_content"] for each in turns] == ["Plain", "", "Plain"]
    assert "Signed" not in plain.sent


def test_an_agent_shortens_large_parts_before_it_drops_messages(alice, run):
    large = called("y" * 225_000, text="x" * 225_000, rows=[1] * 30_000)
    fill(alice, ("I am Ada.", "Hello"), ("q" * 90_000, large), ("More", "z" * 225_000))
    ask(alice, "Who?")
    mock, seen = Mock(LOOK, "Done"), []
    agent = Agent(mock.model)

    @agent.tool
    def look(ctx: RunContext):
        seen.extend([ctx.messages[0].parts[0].content, ctx.prompt])

    run(chat_agent(agent, tables=TABLES, history_characters=20_000))
    assert seen == [["I am Ada."], ["Who?"]]
    assert ("I am Ada." in mock.sent, len(mock.sent) < 21_000) == (True, True)
    assert mock.sent.count(" (222500 more characters are left out.)") == 3


def test_an_agent_reads_files_by_their_bytes(alice, run):
    files = [
        ("application/vnd.ms-excel", "Köln;1 €".encode("cp1252")),
        ("application/x-yaml", "Köln;1 €".encode()),
        ("application/xml", "Köln;1 €".encode("utf-8-sig")),
        ("text/plain", "Köln;1 €".encode("utf-16")),
        ("image/png", "Köln;1 €".encode("utf-16-be")),
        ("text/csv", b"a\1b"),
        ("application/json", b"a" * 60 + b"\0"),
        ("text/plain", b"PK\3\4\0\0"),
        ("image/jpeg", PNG),
    ]
    urls = [f"data:{kind};base64,{b64encode(data).decode()}" for kind, data in files]
    message = {"parts": [{"type": "file", "filename": "f", "url": url} for url in urls]}
    sql = """INSERT INTO messages (chat_id, author, body, ui_message)
             VALUES ('c', 'user', '', $1::json)"""
    alice.sql(sql, [message])
    run((mock := Mock()).handler())
    *texts, binary, image = mock.requests[0]["messages"][0]["content"]
    assert [each["text"] for each in texts] == ["f:\nKöln;1 €"] * 5 + [
        "f:\na\1b",
        "f:\n" + "a" * 60,
    ]
    assert "cannot read" in binary["text"]
    assert image["image_url"]["url"].startswith("data:image/png")


def test_an_agent_summarises_what_leaves_its_window(root, alice, ns, run, caplog):
    def next_question():
        ask(alice, "Why?")
        run(handler)
        assert answer(alice)["body"] == "Done"
        return mock.requests[-1]["messages"]

    root.sql((ROOT / "examples/chat/summaries.sql").read_text().replace("chat.", f"{ns}."))
    fill(alice, *[(f"<{at}>" + "x" * 500, "Yes") for at in range(6)])
    texts = iter(["One", "Two", "Three", ""])
    mock, summarizer = Mock(), Mock(lambda _: next(texts), refuse=context_of(2000))
    summarize = {"table": "summaries", "model": summarizer.model, "instructions": "Sum up."}
    handler = mock.handler(summarize=summarize, history_messages=8)
    first = next_question()
    assert first[0] == {
        "role": "user",
        "content": "(A summary of the earlier messages of this chat:)\nOne",
    }
    assert [f"<{at}>" in summarizer.sent for at in range(6)] == [True] * 4 + [False] * 2
    assert (len(first), len(summarizer.requests), len(answer(alice)["ui_message"]["usage"])) == (
        6,
        2,
        2,
    )
    assert next_question()[:6] == next_question()[:6] == first
    assert "Two" in next_question()[0]["content"]
    assert ("One" in summarizer.sent, "<0>" in summarizer.sent) == (True, False)

    assert alice.sql("UPDATE summaries SET body = 'Forged' RETURNING body") == []
    alice.sql("UPDATE messages SET body = 'Edited' WHERE body LIKE '<0>%'")
    assert "Three" in next_question()[0]["content"]
    assert ("Edited" in summarizer.sent, "Two" in summarizer.sent) == (True, False)
    alice.sql("DELETE FROM messages WHERE body = 'Edited'")
    assert "summary" not in str(next_question())
    assert (alice.sql("SELECT * FROM summaries"), caplog.messages) == (
        [],
        ["the summary of a chat has failed"],
    )


def test_a_summary_outlasts_a_halved_history(root, alice, ns, run):
    root.sql((ROOT / "examples/chat/summaries.sql").read_text().replace("chat.", f"{ns}."))
    # In the second chat, the summary is all of the history, and is itself too long.
    for chat, count, text in [("c", 8, "Ada"), ("d", 1, "Ada" + "s" * 3000)]:
        fill(alice, *[(f"<{at}>" + "x" * 600, "Yes") for at in range(5)], chat=chat)
        mock = Mock(refuse=context_of(1300))
        options = {"summarize": {"table": "summaries", "model": Mock(text).model}}
        agent = Agent(mock.model, system_prompt="Be brief.")
        ask(alice, "Who?", chat)
        run(chat_agent(agent, tables=TABLES, history_messages=count, **options))
        assert (answer(alice, chat)["body"], len(mock.requests) > 1) == ("Done", True)
        assert re.search(r"Be brief.*A summary of.*Ada.*left out.*Who", mock.sent)


def test_an_agent_downloads_few_files_for_a_question(root, alice, ns, run):
    root.sql((ROOT / "examples/chat/summaries.sql").read_text().replace("chat.", f"{ns}."))
    sql = """INSERT INTO messages (id, chat_id, author, body, attachment)
             VALUES ($1, 'c', 'guest', 'See', FILE('f'))"""
    for at in range(20):
        alice.sql(sql, [f"000{at}"], files={"f": Upload(b"\1\0\0\2\3", "a.bin")})
    ask(alice, "Why?")
    with patch.object(AsyncJob, "download", autospec=True, side_effect=AsyncJob.download) as spy:
        run(Mock().handler(summarize={"table": "summaries"}, history_messages=8))
    assert (answer(alice)["body"], spy.call_count) == ("Done", 16)


def test_each_asker_has_a_summary_of_a_shared_chat(root, alice, ns, run):
    root.sql(f"""
        CREATE TABLE posts (
          id TEXT PRIMARY KEY, chat_id TEXT, author TEXT, body TEXT, reply_to TEXT, error TEXT,
          stopped BOOLEAN, ui_message JSON);
        CREATE TABLE words (question TEXT, attempt TEXT, n INT, text TEXT, chunks TEXT,
          PRIMARY KEY (question, attempt, n));
        GRANT SELECT, INSERT ON posts TO ROLE user;
        INSERT INTO posts (id, chat_id, author, body)
          VALUES ('1', 'c', 'a', 'A'), ('2', 'c', 'b', 'B');
        ALTER TOPIC {ns}.questions ADD SOURCE posts ON INSERT WHERE author = 'user'""")
    schema = (ROOT / "examples/chat/summaries.sql").read_text()
    root.sql(schema.replace("chat.messages", "posts").replace("chat.", f"{ns}."))
    alice.sql("INSERT INTO posts (id, chat_id, author, body) VALUES ('3', 'c', 'user', 'Why?')")
    mock = Mock(lambda request: LOOK if "tools" in request else "Short", "Done")
    agent = Agent(mock.model, tools=[Tool(lambda: "found", name="look", requires_approval=True)])
    tables = {"messages": "posts", "tokens": "words", "summaries": "summaries"}
    options = {"summarize": True, "history_messages": 1, "approval_timeout_seconds": 0.001}
    page = (ROOT / "docs/pydantic-ai.md").read_text().replace("app.", f"{ns}.")
    exec(re.search(r"def count\(.*?\n\n", page, re.DOTALL)[0], cap := {})
    root.sql("CREATE USER TABLE usage (month TEXT PRIMARY KEY, tokens BIGINT NOT NULL)")
    handler = chat_agent(agent, tables=tables, on_usage=cap["count"], **options)
    until(lambda: run(handler) or group(root, ns)["lag"] == 0)
    assert (len(mock.requests), "Short" in mock.sent) == (3, True)
    [message] = root.sql("SELECT ui_message FROM posts WHERE reply_to = '3'")
    assert len(message["ui_message"]["usage"]) == 3
    assert [len(user.sql("SELECT * FROM summaries")) for user in (alice, root)] == [1, 0]
    assert alice.sql("SELECT tokens FROM usage") == [{"tokens": 39}]
