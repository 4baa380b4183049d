"""Writes the Parquet files of other programs that the tests of the reader and of imports read.

Run it with pyarrow and duckdb installed: `python make.py`.
"""

from datetime import date, datetime, time, timezone
from decimal import Decimal
from pathlib import Path

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq

COLUMNS = {
    "small": pa.array([7, None], pa.int32()),
    "unsigned": pa.array([2**64 - 1, None], pa.uint64()),
    "word": pa.array(["a", None]).dictionary_encode(),
    "long": pa.array(["b", None], pa.large_string()),
    "amount": pa.array([Decimal("-1.50"), None], pa.decimal128(10, 2)),
    "local": pa.array([datetime(2026, 4, 18, 12), None], pa.timestamp("ns")),
    "instant": pa.array(
        [datetime(2026, 4, 18, 12, tzinfo=timezone.utc), None], pa.timestamp("ms", "UTC")
    ),
    "day": pa.array([date(2026, 4, 18), None], pa.date32()),
    "clock": pa.array([time(12, 30), None], pa.time32("ms")),
    "raw": pa.array([b"\x00\xff", None], pa.binary()),
    "numbers": pa.array([[1, None], None], pa.list_(pa.int64())),
    "half": pa.array([0.5, None], pa.float64()),
}

pq.write_table(pa.table(COLUMNS), "pyarrow.parquet")

# Apache Spark writes such timestamps.
OLD = pa.table({"n": [1], "t": pa.array([datetime(9999, 12, 31, 23)], pa.timestamp("us"))})
pq.write_table(OLD, "int96.parquet", use_deprecated_int96_timestamps=True)

OTHERS = {
    "took": pa.array([5], pa.duration("s")),
    "laps": pa.array([[250]], pa.list_(pa.duration("ms"))),
    "names": pa.array([[(1, "x")]], pa.map_(pa.int32(), pa.string())),
}
pq.write_table(pa.table(OTHERS), "durations.parquet", compression="gzip")
pq.write_table(pa.table({"n": [1]}), "brotli.parquet", compression="brotli")

# Small files that expand: 100 rows that share a text of 20 MB, and a run of 20 million numbers.
SHARED = pa.DictionaryArray.from_arrays(pa.array([0] * 100, pa.int32()), ["x" * 20_000_000])
RUN = pa.ListArray.from_arrays([0, 20_000_000], pa.repeat(pa.scalar(1, pa.int32()), 20_000_000))
for name, column in [("shared", SHARED), ("run", RUN)]:
    pq.write_table(
        pa.table({"v": column}),
        f"{name}.parquet",
        compression="zstd",
        dictionary_pagesize_limit=1 << 30,
        store_schema=False,
        write_statistics=False,
    )

pq.write_table(pa.table({"v": pa.array([], pa.string())}), "empty.parquet")

# Three rows, with other counts in the footer and in the row group. Thrift writes n as 2n.
for name, footer, group in [
    ("footer-0", 0, 3),
    ("counts-0", 0, 0),
    ("counts-2", 2, 2),
    ("counts-4", 4, 4),
]:
    path = Path(f"{name}.parquet")
    table = pa.table({"v": ["a", "b", "c"]})
    pq.write_table(table, path, store_schema=False, use_dictionary=False, write_statistics=False)
    content = path.read_bytes()
    for place, count in [(b"\x16%c\x19\x1c\x19\x1c", footer), (b"\x16R\x16%c&", group)]:
        assert content.count(place % 6) == 1
        content = content.replace(place % 6, place % (2 * count))
    path.write_bytes(content)

duckdb.sql("CREATE TYPE mood AS ENUM ('sad', 'ok')")
duckdb.sql(
    """
    COPY (
        SELECT 7::TINYINT AS small, 5::HUGEINT AS huge, 'ok'::mood AS mood, true AS yes,
               '01890a5d-ac96-774b-bcce-b302099a8057'::UUID AS id, '{"a": 1}'::JSON AS json,
               ['01890a5d-ac96-774b-bcce-b302099a8057'::UUID] AS ids,
               {'a': 1::BIGINT, 'b': [1.5]} AS struct, MAP {'k': 1} AS map, NULL AS nothing
    ) TO 'duckdb.parquet' (FORMAT parquet)
    """
)
duckdb.sql("COPY (SELECT 1 AS n) TO 'zstd.parquet' (FORMAT parquet, COMPRESSION zstd)")
duckdb.sql("COPY (SELECT INTERVAL '1 month' AS i) TO 'interval.parquet' (FORMAT parquet)")
