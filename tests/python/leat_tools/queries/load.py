"""Measures `leat load` of CSV, JSON Lines and Parquet, beside DuckDB reading the same file into a table."""

import argparse
import sys
import tempfile
import time
from itertools import product
from pathlib import Path

import duckdb

from ..bench.machine import children_cpu, limited_to, prefault
from ..bench.page_cache import resident
from ..leat import ANY_PORT, Leat
from .rounds import Rounds, generated, parse_arguments
from .rows import difference, query_rows
from .speed import RECORDS

FORMATS = {"CSV": "csv", "JSON Lines": "jsonl", "Parquet": "parquet"}
ROWS = f"SELECT id, quantity, amount, customer, page, time::TIMESTAMP AS time, time::DATE + quantity AS due FROM ({RECORDS})"
CHECK = "SELECT COUNT(*), SUM(id), SUM(quantity), SUM(amount), MAX(customer), MAX(page), SUM(EXTRACT(HOUR FROM time)), MAX(due) FROM events"
PREFAULT_BYTES = 1 << 30
HEADINGS = {
    "command_cpu": "command CPU", "broker_cpu": "broker CPU", "duckdb_cpu": "DuckDB CPU", "cpu_ratio": "command / DuckDB",
    "leat_elapsed": "Leat elapsed", "duckdb_elapsed": "DuckDB elapsed",
}


def measure(file: Path, cores: int, compares: bool) -> dict[str, float]:
    """The seconds of one round. If it `compares` the topic and the table, it fails unless they are equal."""
    with (
        limited_to(cores),
        resident(file),
        tempfile.TemporaryDirectory(prefix="leat-load-") as name,
        Leat(Path(name, "data"), http=ANY_PORT, log_level="warn") as broker,
        duckdb.connect(config={"threads": cores}) as database,
    ):
        prefault(PREFAULT_BYTES)
        command_cpu, broker_cpu, started = children_cpu(), broker.usage().cpu, time.monotonic()
        broker.command("load", "events", file)
        figures = {"leat_elapsed": time.monotonic() - started}
        figures |= {"command_cpu": children_cpu() - command_cpu, "broker_cpu": broker.usage().cpu - broker_cpu}
        prefault(PREFAULT_BYTES)
        duckdb_cpu, started = time.process_time(), time.monotonic()
        database.execute(f"CREATE TABLE events AS FROM '{file}'")
        figures |= {"duckdb_cpu": time.process_time() - duckdb_cpu, "duckdb_elapsed": time.monotonic() - started}
        if compares and (problem := difference(query_rows(broker, CHECK), database.execute(CHECK).fetchall(), is_ordered=True)):
            raise SystemExit(f"{file.name}: {problem}")
    return figures | {"cpu_ratio": figures["command_cpu"] / figures["duckdb_cpu"]}


def main() -> int:
    parser = argparse.ArgumentParser(prog="leat_tools bench-load", description=__doc__)
    parser.add_argument("--records", type=int, default=3_000_000)
    parser.add_argument("--cores", type=int, nargs="+", default=[1, 2])
    args = parse_arguments(parser)
    if min(args.records, *args.cores) < 1:
        parser.error("--records and --cores must be at least 1")
    files = {label: generated(f"load.{extension}", ROWS, args.records) for label, extension in FORMATS.items()}
    rounds = Rounds(args.output)
    for turn, label, cores in product(range(args.rounds), files, args.cores):
        rounds.record(label, f"cores={cores}", measure(files[label], cores, compares=turn == 0))
    print(f"Seconds for {args.records:,} rows, DuckDB {duckdb.__version__}\n")
    print(f"| format | cores | {' | '.join(HEADINGS.values())} |\n|---|--:|{'--:|' * len(HEADINGS)}")
    for label, cores in product(files, args.cores):
        print(f"| {label} | {cores} |", *(f"{rounds.median(label, f'cores={cores}', key):.2f} |" for key in HEADINGS))
    return 0


if __name__ == "__main__":
    sys.exit(main())
