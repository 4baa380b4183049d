"""LlamaIndex retrieves nodes in its sparse and hybrid modes, with psycopg2 and with asyncpg."""

import asyncio

from common import DIMENSIONS, METADATA, QUERIES, TEXTS, compare, embed, url
from plans import assert_uses

# isort: split
from llama_index.core import MockEmbedding, QueryBundle, VectorStoreIndex
from llama_index.core.schema import NodeRelationship, RelatedNodeInfo, TextNode
from llama_index.core.vector_stores import MetadataFilter, MetadataFilters
from llama_index.vector_stores.postgres import PGVectorStore
from sqlalchemy import text


def connect(node, table, **options):
    store = PGVectorStore(
        connection_string=url(node, "postgresql+psycopg2"),
        async_connection_string=url(node, "postgresql+asyncpg"),
        table_name=table,
        embed_dim=DIMENSIONS,
        hybrid_search=True,
        hnsw_kwargs={"hnsw_m": 16, "hnsw_ef_construction": 64, "hnsw_ef_search": 40},
        # Otherwise the store only logs that it could not create a table or an index.
        initialization_fail_on_error=True,
        **options,
    )
    # Nodes and queries bring their embeddings, so the model is never called.
    return VectorStoreIndex.from_vector_store(store, MockEmbedding(DIMENSIONS))


def node(name, content):
    source = {NodeRelationship.SOURCE: RelatedNodeInfo(node_id=f"{name}.txt")}
    return TextNode(
        id_=name,
        text=content,
        metadata=METADATA[name],
        embedding=embed(content),
        relationships=source,
    )


async def search(index, mode, query, filters=None):
    retriever = index.as_retriever(
        vector_store_query_mode=mode, similarity_top_k=3, sparse_top_k=20, filters=filters
    )
    bundle = QueryBundle(query, embedding=embed(query))
    return {"psycopg2": retriever.retrieve(bundle), "asyncpg": await retriever.aretrieve(bundle)}


async def run(table, **options):
    async def record(name, *arguments):
        for driver, hits in (await search(reader, *arguments)).items():
            searches[f"{table}, {driver}, {name}"] = [(hit.node_id, hit.score) for hit in hits]

    writer, reader = connect(0, table, **options), connect(1, table, **options)
    nodes = [node(*item) for item in TEXTS.items()]
    writer.insert_nodes(nodes[:7])
    await writer.ainsert_nodes(nodes[7:])
    for query in QUERIES:
        for mode in ["sparse", "hybrid"]:
            await record(f"{mode}: {query}", mode, query)
    await record("no words", "sparse", "?")
    for key, operator, value in [("year", ">=", 2021), ("team", "in", ["sales"])]:
        filters = MetadataFilters(filters=[MetadataFilter(key=key, operator=operator, value=value)])
        await record(f"{key} {operator} {value}", "hybrid", "printer", filters)
    writer.delete_ref_doc("jam.txt")
    await writer.adelete_nodes(["toner"])
    await record("after changes", "sparse", "printer")

    with writer.vector_store.client.begin() as connection:
        connection.execute(text(f"DROP TABLE data_{table}"))
    await writer.vector_store.close()
    await reader.vector_store.close()


searches = {}
asyncio.run(run("english"))
keys = {("team", "text"), ("year", "int"), ("tags", "text[]")}
asyncio.run(run("simple", text_search_config="simple", use_jsonb=True, indexed_metadata_keys=keys))
compare("llama_index", searches)
assert_uses("(english|simple)_idx", "@@")
assert_uses("data_(english|simple)_embedding_idx", "<=>")
