"""Haystack retrieves documents by keywords and by embeddings, and joins both in a pipeline."""

from common import DIMENSIONS, METADATA, QUERIES, TEXTS, compare, embed, url
from plans import assert_uses

# isort: split
from haystack import Document, Pipeline
from haystack.components.joiners import DocumentJoiner
from haystack.document_stores.types import DuplicatePolicy
from haystack.utils import Secret
from haystack_integrations.components.retrievers.pgvector import (
    PgvectorEmbeddingRetriever,
    PgvectorKeywordRetriever,
)
from haystack_integrations.document_stores.pgvector import PgvectorDocumentStore


def connect(node, **options):
    return PgvectorDocumentStore(
        connection_string=Secret.from_token(url(node)),
        embedding_dimension=DIMENSIONS,
        search_strategy="hnsw",
        hnsw_ef_search=40,
        **options,
    )


def document(name, text):
    return Document(id=name, content=text, meta=METADATA[name], embedding=embed(text))


def hits(result):
    return [(document.id, document.score) for document in result["documents"]]


def keywords(store, query, **options):
    return hits(PgvectorKeywordRetriever(document_store=store).run(query, **options))


writer = connect(0)
assert writer.write_documents([document(*item) for item in TEXTS.items()]) == len(TEXTS)
# A further store finds the table and its indexes in the catalog, and does not create them again.
reader = connect(1)
simple = connect(2, language="simple", keyword_index_name="simple_words")

pipeline = Pipeline()
pipeline.add_component("keywords", PgvectorKeywordRetriever(document_store=reader))
pipeline.add_component("meaning", PgvectorEmbeddingRetriever(document_store=reader, top_k=5))
# Reciprocal rank fusion would depend on the undefined order of documents with the same score.
pipeline.add_component("joiner", DocumentJoiner(join_mode="merge"))
pipeline.connect("keywords", "joiner")
pipeline.connect("meaning", "joiner")

searches = {}
for query in QUERIES:
    searches[f"english: {query}"] = keywords(reader, query)
    searches[f"simple: {query}"] = keywords(simple, query)
    inputs = {"keywords": {"query": query}, "meaning": {"query_embedding": embed(query)}}
    searches[f"hybrid: {query}"] = hits(pipeline.run(inputs)["joiner"])
searches["the best"] = keywords(reader, "printer", top_k=1)
for field, operator, value in [
    ("meta.year", ">=", 2021),
    ("meta.year", "in", [2020, 2022]),
    ("meta.team", "==", "sales"),
    ("meta.team", "!=", "sales"),
    ("meta.team", "not in", ["office"]),
    ("content", "like", "%toner%"),
]:
    filters = {"field": field, "operator": operator, "value": value}
    searches[f"{field} {operator} {value}"] = keywords(reader, "printer", filters=filters)

writer.write_documents([document("tea", "Printers make no tea.")], DuplicatePolicy.OVERWRITE)
assert writer.write_documents([document("toner", "Ignored.")], DuplicatePolicy.SKIP) == 0
writer.delete_documents(["jam"])
searches["after changes"] = keywords(reader, "printer")
assert reader.count_documents() == len(TEXTS) - 1
writer.delete_table()
compare("haystack", searches)
assert_uses("(haystack_keyword_index|simple_words)", "@@")
assert_uses("haystack_hnsw_index", "<=>")
