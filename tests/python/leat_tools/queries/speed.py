"""Measures the CPU time of batch queries over a topic, beside DuckDB's over the same JSON Lines file."""

import argparse
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import duckdb

from ..bench.machine import children_cpu, limited_to
from ..bench.page_cache import resident, segments
from ..leat import ANY_PORT, Leat
from .rounds import Rounds, generated, parse_arguments
from .rows import difference, query_rows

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


def main() -> int:
    parser = argparse.ArgumentParser(prog="leat_tools bench-queries", description=__doc__)
    parser.add_argument("--records", type=int, default=10_000_000)
    parser.add_argument("--cores", type=int, nargs="+", default=[1, 2], help="for the broker and its client")
    args = parse_arguments(parser)
    file, rounds = generated("queries.jsonl", RECORDS, args.records), Rounds(args.output)
    # One thread is DuckDB's lowest CPU time.
    database, expected = duckdb.connect(config={"threads": 1}), {}
    database.execute(f"CREATE VIEW events AS FROM read_json('{file}', columns = {COLUMNS})")
    with tempfile.TemporaryDirectory(prefix="leat-queries-") as name, ExitStack() as inputs:
        with Leat(Path(name, "data"), http=ANY_PORT, log_level="warn") as broker:
            broker.command("load", "events", file)
            broker.stop()
        inputs.enter_context(resident(file, *segments(Path(name, "data"))))
        for cores in args.rounds * args.cores:
            # A broker sizes its thread pools when it starts.
            with limited_to(cores), Leat(Path(name, "data"), http=ANY_PORT, log_level="warn") as broker:
                query_rows(broker, "SELECT id FROM events LIMIT 1")
                for label, query in QUERIES.items():
                    if cores == args.cores[0]:
                        expected[label], figures = in_duckdb(database, query)
                        rounds.record(label, "duckdb", figures)
                    rounds.record(label, f"cores={cores}", in_leat(broker, query, expected[label]))
                broker.stop()
    print(f"Seconds for {args.records:,} records of {file.stat().st_size // args.records} bytes, DuckDB {duckdb.__version__}\n")
    print("| query | cores | Leat CPU | DuckDB CPU | Leat / DuckDB | Leat elapsed |\n|---|--:|--:|--:|--:|--:|")
    for label in QUERIES:
        theirs = rounds.median(label, "duckdb", "cpu_s")
        for cores in args.cores:
            ours, seconds = (rounds.median(label, f"cores={cores}", figure) for figure in ("cpu_s", "seconds"))
            print(f"| {label} | {cores} | {ours:.2f} | {theirs:.2f} | {ours / theirs:.2f} | {seconds:.2f} |")
    return 0


if __name__ == "__main__":
    sys.exit(main())
