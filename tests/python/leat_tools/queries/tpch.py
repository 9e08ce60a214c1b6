"""Measures the CPU time of TPC-H's queries over JSON, beside DuckDB's on one thread, and compares their results.

DuckDB's extension supplies the data and the queries. The figures are not comparable to published TPC-H results.
"""

import argparse
import statistics
import sys
import tempfile
from contextlib import ExitStack
from importlib import resources
from pathlib import Path

import duckdb

from ..bench.machine import cache_dir, log_progress
from ..bench.page_cache import resident, segments
from ..cache import stamped
from ..leat import ANY_PORT, Leat
from .rounds import Rounds, parse_arguments
from .speed import in_duckdb, in_leat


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


def main() -> int:
    parser = argparse.ArgumentParser(prog="leat_tools bench-tpch", description=__doc__)
    parser.add_argument("--scale", type=float, default=1.0, help="scale 1 takes 3 GB in the cache, and 3 GB of temporary files")
    parser.add_argument("--queries", type=int, nargs="+", choices=range(1, 23), metavar="N", help="default: all 22")
    args = parse_arguments(parser)
    (files, queries), variant = generate(args.scale), f"scale={args.scale:g}"
    database, rounds, has_failed = duckdb.connect(config={"threads": 1}), Rounds(args.output), False
    with (
        tempfile.TemporaryDirectory(prefix="leat-tpch-") as name,
        Leat(Path(name, "data"), http=ANY_PORT, log_level="warn") as broker,
        ExitStack() as inputs,
    ):
        for file in files:
            load(file, broker, database)
        inputs.enter_context(resident(*files, *segments(broker.data_dir)))
        for number in args.rounds * list(args.queries or queries):
            expected, duckdb_figures = in_duckdb(database, queries[number])
            try:
                ours, theirs = in_leat(broker, queries[number], expected)["cpu_s"], duckdb_figures["cpu_s"]
            except RuntimeError as error:
                log_progress(f"FAILED q{number}: {error}")
                broker.check()
                has_failed = True
            else:
                log_progress(f"q{number}: Leat {ours:.2f} s, DuckDB {theirs:.2f} s")
                rounds.record(f"q{number}", variant, {"leat": ours, "duckdb": theirs})
    rows = {query: [rounds.median(query, variant, side) for side in ("leat", "duckdb")] for query in rounds.figures}
    if not has_failed:
        rows["geometric mean"] = [statistics.geometric_mean(side) for side in zip(*rows.values(), strict=True)]
    print(f"Scale {args.scale:g}, DuckDB {duckdb.__version__}\n\n| query | Leat | DuckDB | Leat / DuckDB |\n|---|--:|--:|--:|")
    for title, (ours, theirs) in rows.items():
        print(f"| {title} | {ours:.2f} | {theirs:.2f} | {ours / theirs:.2f} |")
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
