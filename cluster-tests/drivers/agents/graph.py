"""Tests LangGraph's saver of checkpoints and its store with semantic search."""

from common import WORDS, WordCounts, together, urls
from langgraph.checkpoint.postgres import PostgresSaver
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.store.postgres import PostgresStore
from plans import assert_uses

INDEX = {"dims": len(WORDS), "embed": WordCounts(), "fields": ["text"]}


def chat(saver):
    graph = StateGraph(MessagesState)
    graph.add_node("answer", lambda state: {"messages": [("ai", str(len(state["messages"])))]})
    graph.add_edge(START, "answer")
    return graph.compile(checkpointer=saver)


def talk(number, url):
    thread = {"configurable": {"thread_id": str(number)}}
    with PostgresSaver.from_conn_string(url) as saver:
        for turn in range(3):
            chat(saver).invoke({"messages": [("user", str(turn) * 400_000)]}, thread)
    # Another node has the same conversation.
    with PostgresSaver.from_conn_string(urls()[number - 1]) as saver:
        messages = chat(saver).get_state(thread).values["messages"]
        assert [message.content for message in messages[1::2]] == ["1", "3", "5"]
        assert len(list(saver.list(thread, filter={"source": "input"}))) == 3
        saver.delete_thread(str(number))
        assert saver.get(thread) is None


def remember(number, url):
    own = ("memories", str(number))
    with PostgresStore.from_conn_string(url, index=INDEX) as store:
        for word in WORDS:
            store.put(own, word, {"text": f"likes {word}", "length": len(word)})
        assert store.search(own, query="a dog", limit=1)[0].key == "dog"
        assert store.search(own, query="tea", limit=1, refresh_ttl=False)[0].key == "tea"
        assert [item.key for item in store.search(own, query="dog", filter={"length": 4})] == [
            "rain"
        ]
        store.put(own, "dog", {"text": "tea and rain"})
        assert store.get(own, "dog").value == {"text": "tea and rain"}
        store.delete(own, "cat")
        assert len(store.search(own)) == 3
        assert own in store.list_namespaces(prefix=("memories",))


for url in urls()[:2]:
    with PostgresSaver.from_conn_string(url) as saver:
        saver.setup()
    with PostgresStore.from_conn_string(url, index=INDEX) as store:
        store.setup()
together(talk, urls())
together(remember, urls())
assert_uses("store_vectors_embedding_idx", "<=>")
