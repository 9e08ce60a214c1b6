"""The options, input files and output of the benchmarks beside DuckDB."""

import argparse
import json
import signal
import statistics
import sys
from pathlib import Path

import duckdb

from ..bench.machine import cache_dir
from ..cache import stamped


def parse_arguments(parser: argparse.ArgumentParser) -> argparse.Namespace:
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--output", type=Path, metavar="FILE", help="also write the rounds as JSON, after each measurement")
    args = parser.parse_args()
    if args.rounds < 1:
        parser.error("--rounds must be at least 1")
    # Unwind on a signal, so that the broker is stopped.
    signal.signal(signal.SIGTERM, lambda received, _: sys.exit(128 + received))
    return args


def generated(name: str, query: str, records: int) -> Path:
    """A cached file with the rows of a query, in the format of the name's extension."""
    file = cache_dir() / f"{records}-{name}"
    with stamped(file, query, duckdb.__version__) as is_stale:
        if is_stale or not file.exists():
            with duckdb.connect() as database:
                database.execute(f"COPY ({query}) TO '{file}'", [records])
    return file


class Rounds:
    """The figures of each round, by subject and variant."""

    def __init__(self, output: Path | None) -> None:
        self.output = output
        self.figures: dict[str, dict[str, list[dict[str, float]]]] = {}

    def record(self, subject: str, variant: str, figures: dict[str, float]) -> None:
        self.figures.setdefault(subject, {}).setdefault(variant, []).append(figures)
        if self.output:
            self.output.write_text(json.dumps({"versions": {"duckdb": duckdb.__version__}, "figures": self.figures}))

    def median(self, subject: str, variant: str, figure: str) -> float:
        return statistics.median(figures[figure] for figures in self.figures[subject][variant])
