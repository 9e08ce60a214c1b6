"""Composes random query graphs from seeds, and compares Leat's final results with DuckDB's."""

import argparse
import sys
import threading
from collections.abc import Iterator
from dataclasses import replace

import duckdb

from . import case, cuts, driver
from .case import Case, GraphScript, Row
from .check import compare_results
from .engines import Engine
from .shrink import smaller_cases
from .tree import FAMILIES, WINDOW_FRAMES, nodes

OPERATORS = sorted({operator.name for family in FAMILIES.values() for operator in family} | {WINDOW_FRAMES.name})


class DuckDb(threading.local):
    """One connection for each thread."""

    def __init__(self) -> None:
        self.connection = duckdb.connect(config={"threads": 1})

    def query(self, sql: str) -> list[Row]:
        return self.connection.execute(sql).fetchall()


class GraphRun(driver.Run[Case, GraphScript]):
    reference = DuckDb()

    def generate(self, seed: int) -> tuple[Case, GraphScript]:
        return case.generate(seed, self.reference.query, self.args.depth, self.args.families, self.args.operators)

    def render(self, generated: Case, prefix: str) -> GraphScript:
        return case.render(generated, prefix, self.reference.query)

    def compare(self, engine: Engine, script: GraphScript) -> None:
        compare_results(engine, script)

    def smaller(self, generated: Case) -> Iterator[Case]:
        return smaller_cases(generated)

    def summarize(self, generated: Case, script: GraphScript) -> tuple[int, set[str]]:
        sink = script.sink.kind if script.sink else "none"
        return len(script.expected), {node.operator.name for node in nodes(generated.tree)} | {f"sink: {sink}"}


class CutRun(driver.Run[Case, cuts.CutScript]):
    reference = DuckDb()

    def __init__(self, args: argparse.Namespace) -> None:
        super().__init__(args)
        # The seeds whose output has gained partitions.
        self.rescaled: set[int] = set()

    def generate(self, seed: int) -> tuple[Case, cuts.CutScript]:
        return cuts.generate(seed, self.reference.query, self.args.depth, self.args.operators)

    def render(self, generated: Case, prefix: str) -> cuts.CutScript:
        return cuts.render(generated, prefix, self.reference.query)

    def compare(self, engine: Engine, script: cuts.CutScript) -> None:
        # Rescaling changes the partitions of keys.
        compare_results(engine, replace(script, sink=None))
        cuts.check_records(engine, script)
        if script.sink and cuts.has_gained_partitions(engine, script.sink):
            self.rescaled.add(script.seed)

    def smaller(self, generated: Case) -> Iterator[Case]:
        return smaller_cases(generated)

    def summarize(self, generated: Case, script: cuts.CutScript) -> tuple[int, set[str]]:
        sink = (script.sink.kind if script.sink else "none") + (" with added partitions" if script.seed in self.rescaled else "")
        return len(script.expected), {node.operator.name for node in nodes(generated.tree)} | {f"sink: {sink}"}


def main() -> int:
    parser = argparse.ArgumentParser("leat_tools graphs", description=__doc__)
    parser.add_argument("--depth", type=int, default=4, choices=range(1, 5), help="the maximum depth of a tree")
    parser.add_argument("--operators", nargs="+", default=OPERATORS, choices=OPERATORS, metavar="NAME", help=f"of {', '.join(OPERATORS)}")
    parser.add_argument("--families", nargs="+", default=list(FAMILIES), choices=list(FAMILIES), help="the kinds of cases")
    parser.add_argument("--every-cut", action="store_true", help="check each record that a view publishes, while it is paused and rescaled")
    args = driver.parse_args(parser)
    if args.every_cut and not args.brokers:
        parser.error("--every-cut needs --brokers")
    return driver.execute(CutRun(args) if args.every_cut else GraphRun(args))


if __name__ == "__main__":
    sys.exit(main())
