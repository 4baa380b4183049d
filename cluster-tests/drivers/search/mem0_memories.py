"""mem0 stores memories in its pgvector store, and ranks them by meaning and by keywords."""

from common import DIMENSIONS, METADATA, QUERIES, TEXTS, compare, embed, url
from plans import assert_uses

# isort: split
from mem0 import Memory
from mem0.embeddings.base import EmbeddingBase

ANN = {"user_id": "ann"}


class Embedder(EmbeddingBase):
    def embed(self, text, memory_action=None):
        return embed(text)


def connect(node):
    # mem0 creates clients for OpenAI, but calls no language model with `infer=False`.
    unused = {"provider": "openai", "config": {"api_key": "unused"}}
    store = {"connection_string": url(node), "embedding_model_dims": DIMENSIONS}
    memory = Memory.from_config(
        {
            "vector_store": {"provider": "pgvector", "config": store},
            "llm": unused,
            "embedder": unused,
        }
    )
    memory.embedding_model = Embedder()
    return memory


def hybrid(query, filters):
    results = reader.search(query, filters=filters, top_k=5)["results"]
    return [(result["metadata"]["name"], result["score"]) for result in results]


def keywords(query, filters):
    results = reader.vector_store.keyword_search(query, top_k=20, filters=filters)
    assert results is not None, f"mem0 has hidden an error of the search for {query}"
    return [(result.payload["name"], result.score) for result in results]


writer, reader = connect(0), connect(1)
ids = {}
for name, text in TEXTS.items():
    metadata = {"name": name, **METADATA[name]}
    [added] = writer.add(text, **ANN, metadata=metadata, infer=False)["results"]
    ids[name] = added["id"]
writer.add("My printer is fine.", user_id="bob", metadata={"name": "bob"}, infer=False)

searches = {}
for query in QUERIES:
    searches[f"keywords: {query}"] = keywords(query, ANN)
    searches[f"hybrid: {query}"] = hybrid(query, ANN)
searches["another user"] = hybrid("printer", {"user_id": "bob"})
for condition in [
    {"year": {"gte": 2021}},
    {"team": {"in": ["sales"]}},
    {"team": {"nin": ["sales"]}},
    {"data": {"icontains": "TONER"}},
    {"team": "*"},
]:
    searches[f"keywords with {condition}"] = keywords("printer", ANN | condition)
    searches[f"hybrid with {condition}"] = hybrid("printer", ANN | condition)

writer.update(ids["tea"], "The printer makes no tea.")
writer.delete(ids["jam"])
searches["keywords after changes"] = keywords("printer", ANN)
searches["hybrid after changes"] = hybrid("printer", ANN)
assert reader.get(ids["tea"])["memory"] == "The printer makes no tea."
assert len(reader.get_all(filters=ANN)["results"]) == len(TEXTS) - 1
assert reader.vector_store.col_info()["count"] == len(TEXTS)
writer.delete_all(**ANN)
assert keywords("printer", ANN) == []
writer.vector_store.delete_col()
for memory in (writer, reader):
    memory.vector_store.connection_pool.close()
compare("mem0", searches)
assert_uses("mem0_text_lemmatized_idx", "@@")
assert_uses("mem0_hnsw_idx", "<=>")
