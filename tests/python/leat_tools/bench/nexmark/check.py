"""Compares the final results of Nexmark's queries in Leat and Flink SQL, row by row.
The results of q6 and q14 are compared with a batch reference instead of Flink's."""

import argparse
import tempfile
from collections import Counter
from pathlib import Path

from ...leat import CommandError, require_binary
from ...seed import choose_seed
from ...wait import Timeout
from . import pipeline
from .broker import Dataset
from .flink import Flink
from .generator import generate
from .query import ALL_NAMES, Failure, Query
from .reference import REFERENCES


def compare(query: Query, dataset: Dataset, flink: Flink, timeout_s: float) -> int:
    """Returns the number of results. Raises unless they are equal."""
    if query.name in REFERENCES:
        peer, expected = "the reference", query.rows(list(REFERENCES[query.name](dataset.source)))
    else:
        peer, expected = "Flink", query.rows(flink.run(query, dataset)[1])
    if not expected:
        raise Failure("the input is too small to give results; raise --events")
    rows = query.rows(pipeline.run(dataset, None, timeout_s, query, lambda records: query.rows(records) == expected).records)
    if rows != expected:
        lines = [f"results: {len(rows)} in Leat, {len(expected)} in {peer}"]
        for engine, one, other in ("Leat", rows, expected), (peer, expected, rows):
            if extra := list((Counter(one) - Counter(other)).elements()):
                lines += [f"  {len(extra)} only in {engine}, such as", *(f"    {row}" for row in extra[:3])]
        raise Failure("\n".join(lines))
    return len(rows)


def parse_arguments(description: str, names: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("mode", choices=["check"], help="to measure these queries, use bench-page")
    parser.add_argument("queries", nargs="*", metavar="QUERY", help=f"such as {names[0]}; by default, all")
    parser.add_argument("--events", type=int, default=30_000, help="size of the input (default: %(default)s)")
    parser.add_argument("--seed", type=int, help="default: LEAT_TEST_SEED, or 1")
    parser.add_argument("--timeout", type=float, default=180, metavar="SECONDS", help="limit for one run")
    args = parser.parse_intermixed_args()
    if unknown := [name for name in args.queries if name not in names]:
        parser.error(f"unknown query {unknown[0]}; choose from {', '.join(names)}")
    if args.events < 10:
        parser.error("--events must be at least 10")
    return args


def run_suite(description: str, names: list[str]) -> int:
    args = parse_arguments(description, names)
    names, failed = args.queries or names, 0
    with tempfile.TemporaryDirectory(prefix="leat-nexmark-") as directory:
        dataset = Dataset.load(require_binary(), generate(Path(directory), args.events, choose_seed(args.seed)))
        flink = Flink(Path(directory), None, args.timeout)
        try:
            for name in names:
                try:
                    print(f"ok     {name}: {compare(Query(name), dataset, flink, args.timeout):,} equal results", flush=True)
                except (Failure, CommandError, Timeout) as failure:
                    failed += 1
                    print(f"FAILED {name}: {failure}", flush=True)
        finally:
            flink.stop()
    print(f"{len(names) - failed} passed, {failed} failed")
    return 1 if failed else 0


def main() -> int:
    return run_suite(__doc__, ALL_NAMES)
