"""Loads generated, unsorted files, and compares the results of tests/batch/queries.sql with DuckDB's."""

import argparse
import csv
import datetime
import random
import sys
import tempfile
from pathlib import Path

import duckdb

from ..leat import ANY_PORT, CommandError, Leat
from ..seed import choose_seed
from ..workspace import ROOT
from .rows import difference, query_rows

AIRPORTS = ["EWR", "JFK", "LGA", "SFO", "ORD", "DEN"]


def write_files(directory: Path, seed: int, count: int) -> list[Path]:
    """Readings in no order, from before 1970 and after today, with a null in any column but the id."""
    rng = random.Random(seed)
    readings, airports = directory / "readings.csv", directory / "airports.csv"
    with readings.open("w", newline="") as file:
        writer = csv.writer(file)
        writer.writerow(["id", "origin", "time", "day", "temp", "gusts", "wet", "Sky Cover"])
        for index in rng.sample(range(count), count):
            start = datetime.datetime(rng.choices([1962, 2013, 2140], [1, 20, 1])[0], 12, 20)
            time = start + datetime.timedelta(minutes=rng.randrange(30 * 24 * 60))
            row = [rng.choice(AIRPORTS[:5]), time.isoformat(), time.date(), round(rng.gauss(5, 8), 2), rng.randrange(40)]
            row += [rng.choice(["true", "false"]), rng.choice(["clear", "Few, high", "überzogen"])]
            writer.writerow([index, *("" if rng.random() < 0.03 else value for value in row)])
    lines = [f"{code},{['east', 'west'][index % 2]},{index * 7}\n" for index, code in enumerate(AIRPORTS) if index != 1]
    airports.write_text("code,coast,elevation\n" + "".join(lines))
    return [readings, airports]


def queries() -> list[tuple[str, str]]:
    """Each query in Leat's and in DuckDB's form."""
    lines = (ROOT / "tests/batch/queries.sql").read_text().splitlines()
    statements = "\n".join(line for line in lines if not line.startswith("-- ")).split(";\n")
    pairs = [statement.strip().split("\n--= ") for statement in statements if statement.strip()]
    return [(pair[0], pair[-1]) for pair in pairs]


def main() -> int:
    parser = argparse.ArgumentParser(prog="leat_tools queries", description=__doc__)
    parser.add_argument("--seed", type=int, help="default: LEAT_TEST_SEED, or 1")
    parser.add_argument("--rows", type=int, default=5000)
    args = parser.parse_args()
    failures, database = 0, duckdb.connect()
    # So little memory that sorts, joins and groups use the disk.
    settings: dict[str, object] = {"leat.pipeline.memory.bytes": 1 << 18}
    with tempfile.TemporaryDirectory(prefix="leat-queries-") as name, Leat(Path(name, "data"), http=ANY_PORT, settings=settings) as broker:
        for file in write_files(Path(name), choose_seed(args.seed), args.rows):
            broker.command("load", file.stem, file, "--partitions", 3)
            database.execute(f"CREATE TABLE {file.stem} AS FROM read_csv(?)", [str(file)])
        for ours, theirs in queries():
            try:
                is_ordered = "ORDER BY" in ours.rsplit(")", 1)[-1]
                problem = difference(query_rows(broker, ours), database.execute(theirs).fetchall(), is_ordered)
            except CommandError as error:
                problem = str(error)
            if problem:
                failures += 1
                print(f"FAILED {ours}\n    {problem}")
    print(f"{len(queries()) - failures} of {len(queries())} queries have DuckDB's results")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
