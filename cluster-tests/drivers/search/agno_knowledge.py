"""Agno searches its PgVector by keywords, by prefixes, and by keywords and embeddings together."""

from common import DIMENSIONS, METADATA, QUERIES, TEXTS, compare, embed, url
from plans import assert_uses

# isort: split
from agno.knowledge.document import Document
from agno.knowledge.embedder import Embedder
from agno.vectordb.pgvector import PgVector, SearchType


class FixedEmbedder(Embedder):
    def get_embedding(self, text):
        return embed(text)

    def get_embedding_and_usage(self, text):
        return embed(text), None


def connect(node, **options):
    embedder = FixedEmbedder(dimensions=DIMENSIONS)
    return PgVector("notes", db_url=url(node, "postgresql+psycopg"), embedder=embedder, **options)


def document(name, text):
    return Document(name=name, content=text, meta_data=dict(METADATA[name]))


def search(store, query, limit=20, **options):
    documents = store.search(query, limit=limit, **options)
    # A search also returns the documents that do not match, with the score 0.
    assert documents, f"Agno has hidden an error of the search for {query}"
    hits = [(found.name, found.meta_data["similarity_score"]) for found in documents]
    return [(name, score) for name, score in hits if score > 0]


writer = connect(0)
writer.create()
# Agno's `optimize` sends invalid statements. Its searches by keywords rank all rows, without `@@`.
with writer.db_engine.begin() as connection:
    index = "CREATE INDEX nearest ON ai.notes USING hnsw (embedding vector_cosine_ops)"
    connection.exec_driver_sql(index)
for name, text in TEXTS.items():
    writer.insert(name, [document(name, text)])
keywords = connect(1, search_type=SearchType.keyword)
prefixes = connect(1, search_type=SearchType.keyword, prefix_match=True)
hybrid = connect(2, search_type=SearchType.hybrid)

assert search(connect(2), TEXTS["pool"], limit=3)[0][0] == "pool"
assert_uses("nearest", "<=>")

searches = {}
for query in [*QUERIES, '"connection pool"', "printer -toner", "tea or toner", '"paid twice" fee']:
    searches[f"keywords: {query}"] = search(keywords, query)
    searches[f"hybrid: {query}"] = search(hybrid, query, limit=5)
for query in ["print", "cust ref", "47"]:
    searches[f"prefixes: {query}"] = search(prefixes, query)
searches["filtered"] = search(hybrid, "printer", limit=5, filters={"team": "sales"})

writer.upsert("tea", [document("tea", "Printers make no tea.")])
assert writer.delete_by_name("jam")
searches["after changes"] = search(keywords, "printer")
assert keywords.get_count() == len(TEXTS) - 1
writer.drop()
compare("agno", searches)
