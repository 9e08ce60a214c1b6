"""Measures the CPU time of TPC-H's queries over JSON, beside DuckDB's on one thread, and compares their results.

DuckDB's extension supplies the data and the queries. The figures are not comparable to published TPC-H results.
"""

import tempfile
from contextlib import ExitStack
from importlib import resources
from pathlib import Path

import duckdb

from ...cache import stamped
from ...leat import ANY_PORT, Leat
from ..machine import cache_dir
from ..page_cache import resident, segments
from ..section import Section
from .batch import in_duckdb, in_leat


def generate(scale: float) -> tuple[list[Path], dict[int, str]]:
    """Returns a cached JSON Lines file for each table, and the queries by number."""
    extension = resources.files("duckdb_extension_tpch") / f"extensions/v{duckdb.__version__}/tpch.duckdb_extension"
    directory = cache_dir() / f"tpch-{scale:g}"
    with duckdb.connect() as generator, stamped(directory, duckdb.__version__) as is_stale:
        generator.load_extension(str(extension))
        if is_stale or not directory.exists():
            directory.mkdir(exist_ok=True)
            generator.execute(f"CALL dbgen(sf = {scale})")
            for (table,) in generator.execute("SHOW TABLES").fetchall():
                generator.execute(f"COPY {table} TO '{directory / table}.jsonl' (FORMAT json)")
        return sorted(directory.glob("*.jsonl")), dict(generator.execute("FROM tpch_queries()").fetchall())


def load(file: Path, broker: Leat, database: duckdb.DuckDBPyConnection) -> None:
    broker.command("load", file.stem, file)
    # Both engines infer DOUBLE for prices. With the types declared, DuckDB need not sample the file for each query.
    columns = {name: kind for name, kind, *_ in database.execute(f"DESCRIBE FROM read_json('{file}')").fetchall()}
    database.execute(f"CREATE VIEW {file.stem} AS FROM read_json('{file}', columns = {columns})")


def measure_scale(section: Section, scale: float) -> None:
    files, queries = generate(scale)
    with (
        duckdb.connect(config={"threads": 1}) as database,
        tempfile.TemporaryDirectory(prefix="leat-tpch-") as name,
        Leat(Path(name, "data"), http=ANY_PORT, log_level="warn") as broker,
        ExitStack() as inputs,
    ):
        for file in files:
            load(file, broker, database)
        inputs.enter_context(resident(*files, *segments(broker.data_dir)))
        for number in section.sizes.rounds * list(queries):
            expected, theirs = in_duckdb(database, queries[number])
            with section.attempt(f"q{number} at scale {scale:g}"):
                ours = in_leat(broker, queries[number], expected)
                section.record(f"q{number}", f"scale={scale:g}", {"leat": ours["cpu_s"], "duckdb": theirs["cpu_s"]})
            broker.check()


def measure(section: Section) -> None:
    section.versions["duckdb"] = duckdb.__version__
    for scale in section.sizes.tpch_scales:
        with section.attempt(f"scale {scale:g}"):
            measure_scale(section, scale)
