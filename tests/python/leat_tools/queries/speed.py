"""Measures the CPU time of batch queries over a topic, beside DuckDB's over the same JSON Lines file."""

import argparse
import json
import resource
import signal
import statistics
import sys
import tempfile
import time
from pathlib import Path

import duckdb

from ..leat import ANY_PORT, Leat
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


def children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(broker: Leat, database: duckdb.DuckDBPyConnection, query: str) -> tuple[float, float]:
    """The CPU seconds of the broker with its client, and of DuckDB. Fails if their results differ."""
    before = broker.usage().cpu + children_cpu()
    ours = query_rows(broker, query)
    our_cpu, before = broker.usage().cpu + children_cpu() - before, time.process_time()
    theirs = database.execute(query).fetchall()
    their_cpu = time.process_time() - before
    if problem := difference(ours, theirs, "ORDER BY" in query):
        raise SystemExit(f"{query}: {problem}")
    return our_cpu, their_cpu


def main() -> int:
    parser = argparse.ArgumentParser(prog="leat_tools bench-queries", description=__doc__)
    parser.add_argument("--records", type=int, default=10_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--output", type=Path, metavar="FILE", help="also write the figures as JSON, after each query")
    args = parser.parse_args()
    # Unwind on a signal, so that the broker is stopped.
    signal.signal(signal.SIGTERM, lambda received, _: sys.exit(128 + received))
    # One thread is DuckDB's lowest CPU time.
    database = duckdb.connect(config={"threads": 1})
    with tempfile.TemporaryDirectory(prefix="leat-queries-") as name, Leat(Path(name, "data"), http=ANY_PORT, log_level="warn") as broker:
        file = Path(name, "events.jsonl")
        database.execute(f"COPY ({RECORDS}) TO '{file}' (FORMAT json)", [args.records])
        database.execute(f"CREATE VIEW events AS FROM read_json('{file}', columns = {COLUMNS})")
        broker.command("load", "events", file)
        record_bytes, figures = file.stat().st_size // args.records, {}
        print(f"{args.records:,} records of {record_bytes} bytes, DuckDB {duckdb.__version__}\n")
        print("| query | Leat | DuckDB | Leat / DuckDB |\n|---|--:|--:|--:|")
        for label, query in QUERIES.items():
            rounds = [measure(broker, database, query) for _ in range(args.rounds)]
            ours, theirs = (statistics.median(side) for side in zip(*rounds, strict=True))
            print(f"| {label} | {ours:.2f} | {theirs:.2f} | {ours / theirs:.2f} |", flush=True)
            figures[label] = {"leat": ours, "duckdb": theirs}
            if args.output:
                args.output.write_text(json.dumps({"record_bytes": record_bytes, "duckdb": duckdb.__version__, "queries": figures}))
    return 0


if __name__ == "__main__":
    sys.exit(main())
