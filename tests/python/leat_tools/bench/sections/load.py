"""Measures `leat load` of CSV, JSON Lines and Parquet, beside DuckDB reading the same file into a table."""

import tempfile
import time
from itertools import product
from pathlib import Path

import duckdb

from ...leat import ANY_PORT, Leat
from ...queries.rows import difference, query_rows
from ..machine import children_cpu, limited_to, prefault
from ..page_cache import resident
from ..section import Section
from .batch import RECORDS, generated

FORMATS = {"CSV": "csv", "JSON Lines": "jsonl", "Parquet": "parquet"}
ROWS = f"SELECT id, quantity, amount, customer, page, time::TIMESTAMP AS time, time::DATE + quantity AS due FROM ({RECORDS})"
CHECK = "SELECT COUNT(*), SUM(id), SUM(quantity), SUM(amount), MAX(customer), MAX(page), SUM(EXTRACT(HOUR FROM time)), MAX(due) FROM events"
PREFAULT_BYTES = 1 << 30


def measure_round(file: Path, cores: int, compares: bool) -> dict[str, float]:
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
            raise RuntimeError(f"{file.name}: {problem}")
    return figures


def measure(section: Section) -> None:
    section.versions["duckdb"] = duckdb.__version__
    files = {label: generated(f"load.{extension}", ROWS, section.sizes.file_rows) for label, extension in FORMATS.items()}
    for turn, label, cores in product(range(section.sizes.rounds), files, (1, 2)):
        section.record(label, f"cores={cores}", measure_round(files[label], cores, compares=turn == 0))
