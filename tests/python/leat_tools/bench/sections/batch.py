"""Measures the CPU time of batch queries over a topic, beside DuckDB's over the same JSON Lines file."""

import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import duckdb

from ...cache import stamped
from ...leat import ANY_PORT, Leat
from ...queries.rows import difference, query_rows
from ..machine import cache_dir, children_cpu, limited_to
from ..page_cache import resident, segments
from ..section import Section

RECORDS = """
    SELECT i AS id, strftime(TIMESTAMP '2025-01-01' + to_seconds(i * 3 + (hash(i) % 600)::BIGINT), '%Y-%m-%dT%H:%M:%SZ') AS time,
        'user-' || hash(i, 1) % 100000 AS customer, ['DE', 'FR', 'US', 'JP', 'BR', 'IN', 'NO'][(1 + hash(i, 2) % 7)::INT] AS country,
        '/products/' || hash(i, 3) % 1000 AS page, (hash(i, 4) % 100000) / 100 AS amount, (1 + hash(i, 5) % 9)::INT AS quantity
    FROM range(?) AS t (i)
"""

# The types that Leat infers. DuckDB would infer a time with a zone, which is slower to truncate.
COLUMNS = {
    "id": "BIGINT", "time": "TIMESTAMP", "customer": "VARCHAR", "country": "VARCHAR", "page": "VARCHAR", "amount": "DOUBLE",
    "quantity": "BIGINT",
}

QUERIES = {
    "count and sum, 7 groups": "SELECT country, COUNT(*) AS n, SUM(amount) AS total FROM events GROUP BY country",
    "count and average by day": "SELECT DATE_TRUNC('day', time) AS d, COUNT(*) AS n, AVG(amount) AS a FROM events GROUP BY 1",
    "filter, top 10 of 1,000 groups":
        "SELECT page, SUM(quantity) AS n FROM events WHERE amount > 250 AND country <> 'US' GROUP BY page ORDER BY n DESC, page LIMIT 10",
    "top 10 of 100,000 groups": "SELECT customer, MAX(amount) AS m FROM events GROUP BY customer ORDER BY m DESC, customer LIMIT 10",
    "distinct customers by country": "SELECT country, COUNT(DISTINCT customer) AS n FROM events GROUP BY country",
}


def generated(name: str, query: str, records: int) -> Path:
    """A cached file with the rows of a query, in the format of the name's extension."""
    file = cache_dir() / f"{records}-{name}"
    with stamped(file, query, duckdb.__version__) as is_stale:
        if is_stale or not file.exists():
            with duckdb.connect() as database:
                database.execute(f"COPY ({query}) TO '{file}'", [records])
    return file


def in_duckdb(database: duckdb.DuckDBPyConnection, query: str) -> tuple[list[Any], dict[str, float]]:
    before = time.process_time()
    return database.execute(query).fetchall(), {"cpu_s": time.process_time() - before}


def in_leat(broker: Leat, query: str, expected: list[Any]) -> dict[str, float]:
    """The CPU time is that of the broker with its client. Fails unless the rows are the expected ones."""
    before, started = broker.usage().cpu + children_cpu(), time.monotonic()
    rows = query_rows(broker, query)
    figures = {"cpu_s": broker.usage().cpu + children_cpu() - before, "seconds": time.monotonic() - started}
    if problem := difference(rows, expected, "ORDER BY" in query):
        raise RuntimeError(f"{query}: {problem}")
    return figures


def measure(section: Section) -> None:
    section.versions["duckdb"] = duckdb.__version__
    file, data_dir = generated("queries.jsonl", RECORDS, section.sizes.batch_records), section.directory / "data"
    # One thread is DuckDB's lowest CPU time.
    database, expected = duckdb.connect(config={"threads": 1}), {}
    database.execute(f"CREATE VIEW events AS FROM read_json('{file}', columns = {COLUMNS})")
    with ExitStack() as inputs:
        with Leat(data_dir, http=ANY_PORT, log_level="warn") as broker:
            broker.command("load", "events", file)
            broker.stop()
        inputs.enter_context(resident(file, *segments(data_dir)))
        for cores in section.sizes.rounds * [1, 2]:
            # A broker sizes its thread pools when it starts.
            with limited_to(cores), Leat(data_dir, http=ANY_PORT, log_level="warn") as broker:
                query_rows(broker, "SELECT id FROM events LIMIT 1")
                for label, query in QUERIES.items():
                    if cores == 1:
                        expected[label], figures = in_duckdb(database, query)
                        section.record(label, "duckdb", figures)
                    section.record(label, f"cores={cores}", in_leat(broker, query, expected[label]))
                broker.stop()
