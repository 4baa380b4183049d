"""Tests the vector stores and the chat history of langchain-postgres."""

import uuid

import psycopg
from common import WORDS, WordCounts, together, urls
from langchain_core.messages import AIMessage, HumanMessage
from langchain_postgres import PGEngine, PGVector, PGVectorStore, PostgresChatMessageHistory
from langchain_postgres.v2.indexes import HNSWIndex
from plans import assert_uses


def search(store, number):
    ids = [str(uuid.uuid4()) for _ in WORDS]
    store.add_texts(WORDS, [{"client": number, "word": word} for word in WORDS], ids=ids)
    own = {"client": number}
    (found, distance), *_ = store.similarity_search_with_score("tea", k=2, filter=own)
    assert (found.page_content, found.metadata["client"]) == ("tea", number)
    assert distance < 1e-6
    assert len(store.max_marginal_relevance_search("tea", k=2, filter=own)) == 2
    store.delete(ids[2:3])
    assert sorted(found.page_content for found in store.get_by_ids(ids)) == ["cat", "dog", "rain"]


def collection(url):
    return PGVector(WordCounts(), connection=url, collection_name="words")


def table(url):
    return PGVectorStore.create_sync(PGEngine.from_connection_string(url), WordCounts(), "words")


def talk(_number, url):
    with psycopg.connect(url) as connection:
        session = str(uuid.uuid4())
        history = PostgresChatMessageHistory("history", session, sync_connection=connection)
        history.add_messages([HumanMessage("Hi"), AIMessage("Hello")])
        assert [message.content for message in history.messages] == ["Hi", "Hello"]


collection(urls("postgresql+psycopg")[0])
together(lambda number, url: search(collection(url), number), urls("postgresql+psycopg"))

first = urls("postgresql+asyncpg")[0]
PGEngine.from_connection_string(first).init_vectorstore_table("words", len(WORDS))
table(first).apply_vector_index(HNSWIndex(name="nearest"))
together(lambda number, url: search(table(url), number), urls("postgresql+asyncpg"))
assert_uses("nearest", '"words"')

with psycopg.connect(urls()[0]) as connection:
    PostgresChatMessageHistory.create_tables(connection, "history")
together(talk, urls())
