"""Loads random typed rows from Parquet, copies them with a pipeline in each registry format, and writes
each topic back to Parquet. pyarrow must find types and values equal, except for what a format cannot hold,
which needs a message."""

import argparse
import json
import re
import sys
import tempfile
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import pyarrow as pa
import pyarrow.parquet as pq

from ..leat import ANY_PORT, CommandError, Leat, run_leat
from ..seed import choose_seed
from ..wait import Timeout, wait_until
from . import tables
from .compare import differences, is_unwritable

FORMATS = ["AVRO", "PROTOBUF", "JSON_SR"]


def lines_about(column: str, messages: str) -> list[str]:
    return [line for line in messages.splitlines() if re.search(rf"\b{column}\b", line, re.IGNORECASE)]


@dataclass
class Run:
    broker: Leat
    directory: Path
    is_verbose: bool
    counts: Counter[str] = field(default_factory=Counter)

    def messages(self, *words: object) -> str:
        return run_leat(*words, "-b", self.broker.bootstrap).stderr

    def sql(self, *words: object, output: str = "json") -> str:
        return self.messages("sql", "--http", self.broker.http, "--output", output, *words)

    def export(self, source: str) -> tuple[pa.Table, str]:
        path = self.directory / "result.parquet"
        messages = self.sql("--output-file", path, f"SELECT * FROM {source}", output="parquet")
        return pq.read_table(path), messages

    def records(self, topic: str) -> list[dict[str, object]]:
        return [json.loads(line) for line in self.broker.command("consume", topic, "--until", "latest", "--json").split("\n") if line]

    def report(self, difference: str, explanations: list[str]) -> None:
        self.counts["announced differences" if explanations else "failures"] += 1
        if self.is_verbose or not explanations:
            print(f"{difference}\n    {explanations[0]}" if explanations else f"FAILED {difference}", flush=True)

    def load(self, topic: str, table: pa.Table, random: Random) -> pa.Table:
        """Returns the table as SQL has it. Nothing but nanoseconds may be lost on the way."""
        path = self.directory / "input.parquet"
        pq.write_table(
            table, path, compression=random.choice(["none", "snappy", "gzip", "brotli", "lz4", "zstd"]), use_dictionary=random.random() < 0.5,
            data_page_version=random.choice(["1.0", "2.0"]), row_group_size=random.choice([7, 1000]), data_page_size=64, write_batch_size=4,
        )
        notes = self.messages("load", "--quiet", topic, path)
        loaded, _ = self.export(topic)
        if loaded["id"] != table["id"]:
            raise CommandError(f"the rows are {loaded['id'].to_pylist()}")
        in_micros = dict(differences(table, loaded, unit_nanos=1000))
        for name, difference in differences(table, loaded):
            explanations = [line for line in lines_about(name, notes) if "nanoseconds" in line and name not in in_micros]
            self.report(f"{topic}.{name}: {in_micros.get(name, difference)}", explanations)
        self.counts["compared columns"] += table.num_columns
        return loaded

    def copy(self, source: str, table: pa.Table, value_format: str) -> None:
        copy = f"{source}_{value_format.lower()}"
        options = f"kafka_topic='{copy}', value_format='{value_format}'"
        notices = self.sql(f"CREATE STREAM {copy} WITH ({options}) AS SELECT * FROM {source}")
        wait_until(f"{copy} has all rows", lambda: len(self.records(copy)) + len(self.rejections(copy)) >= table.num_rows)
        self.check(copy, table, value_format, notices)
        # Without its declaration, the topic has only the types that its schema holds.
        self.sql(f"DROP STREAM {copy}")
        self.check(copy, table, value_format, notices)

    def rejections(self, stream: str) -> list[dict[str, object]]:
        topic = f"{stream}-rejected"
        return self.records(topic) if topic in self.broker.command("topic", "list", "--internal").split() else []

    def check(self, copy: str, table: pa.Table, value_format: str, notices: str) -> None:
        copied, messages = self.export(copy)
        rows = copied["id"].to_pylist()
        missing = [row for row in range(table.num_rows) if row not in rows]
        if rows != sorted(set(rows)) or not all(any(is_unwritable(column[row], value_format) for column in table.columns) for row in missing):
            self.report(f"{copy} has the rows {rows}", [])
        elif missing:
            self.report(f"{copy} lacks the rows {missing}", lines_about("rejected", messages))
        # A message about a column must not hide another fault in it.
        avoidable = dict(differences(table, copied, null_is_empty=value_format == "PROTOBUF"))
        for name, difference in differences(table, copied):
            self.report(f"{copy}.{name}: {avoidable.get(name, difference)}", [] if name in avoidable else lines_about(name, notices))
        self.counts["compared columns"] += table.num_columns


def main() -> int:
    parser = argparse.ArgumentParser(prog="leat_tools round-trip", description=__doc__)
    parser.add_argument("--seed", type=int, help="the seed of the first case; one that ends in 1 has every scalar type")
    parser.add_argument("--cases", type=int, default=30)
    parser.add_argument("--rows", type=int, default=30)
    parser.add_argument("--verbose", action="store_true", help="also list the differences that a message has announced")
    args = parser.parse_args()
    first = choose_seed(args.seed)
    with tempfile.TemporaryDirectory(prefix="leat-round-trip-") as directory, Leat(Path(directory, "data"), http=ANY_PORT) as broker:
        run = Run(broker, Path(directory), args.verbose)
        for seed in range(first, first + args.cases):
            random, topic = Random(seed), f"seed{seed}"
            try:
                loaded = run.load(topic, tables.table(random, args.rows, has_all_scalars=seed % 10 == 1), random)
                for value_format in FORMATS:
                    run.copy(topic, loaded, value_format)
            except (CommandError, Timeout) as error:
                run.report(f"{topic}: {error}", [])
    print(", ".join(f"{run.counts[name]} {name}" for name in ("compared columns", "announced differences", "failures")))
    return 1 if run.counts["failures"] else 0


if __name__ == "__main__":
    sys.exit(main())
