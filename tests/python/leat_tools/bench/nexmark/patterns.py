"""Compares the results of three MATCH_RECOGNIZE queries over Nexmark's bids in Leat and Flink SQL."""

from .check import run_suite
from .query import PATTERNS


def main() -> int:
    return run_suite(__doc__, PATTERNS)
