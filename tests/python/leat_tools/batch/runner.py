"""Compares Leat's final results with DuckDB's over the same rows, for seeded random statements and
data.

A case is one statement. Each seed generates a data set and several statements."""

import argparse
import json
import math
import random
import re
import signal
import sys
import time
from decimal import Decimal

import duckdb

from ..seed import choose_seed
from ..sql_client import BrokerClient, InMemoryClient, StatementError, millis
from ..wait import TIMEOUT_S, wait_until
from . import cases, changing, over, render

STATEMENTS = 6
OVERS = 2
LATE_NOTICE = " rows were late for a window."


class Mismatch(Exception):
    pass


def by_window(statement, rows):
    """Returns {(window start, window end, group): values}, and checks that no window repeats."""
    found, keys = {}, len(statement.keys)
    for row in rows:
        name = (millis(row[-2]), millis(row[-1]), *group(row[:keys]))
        if name in found:
            raise Mismatch(f"duplicate window: {name}")
        found[name] = list(row[keys:-2])
    return found


def group(values):
    return [float(value) if isinstance(value, Decimal) else value for value in values]


def same(ours, theirs, how):
    if how.endswith("or 0"):
        # In ksqlDB's dialect, the sum and the mean of no values are 0.
        how = how.removesuffix("or 0").strip() or "exact"
        theirs = theirs if theirs is not None else {"sum": [], "close": 0.0}.get(how, Decimal(0))
    if how == "sum" and theirs is not None:
        theirs = math.fsum(theirs)
    if ours is None or theirs is None:
        return ours is theirs
    if how == "close":
        return math.isclose(ours, theirs, rel_tol=1e-9, abs_tol=1e-6)
    if isinstance(theirs, Decimal):
        # A decimal with more digits than a double holds arrives as a string.
        return Decimal(ours) == theirs if isinstance(ours, str) else ours == float(theirs)
    return type(ours) is type(theirs) and ours == theirs


def by_row(rows):
    """Returns {(partition, offset): values}, and checks that no row repeats."""
    found = {tuple(row[:2]): list(row[2:]) for row in rows}
    if len(found) != len(rows):
        raise Mismatch("duplicate row")
    return found


def compare(how, ours, theirs):
    for name in sorted(ours.keys() | theirs.keys(), key=repr):
        one, other = ours.get(name), theirs.get(name)
        both_present = one is not None and other is not None
        if not both_present or not all(map(same, one, other, how)):
            raise Mismatch(f"window and group, or row, {name}\n  Leat    {one}\n  DuckDB  {other}\n"
                            f"  ({len(ours)} of them in Leat, {len(theirs)} in DuckDB)")


def how(statement):
    return [each[2] for each in (statement.aggregates if hasattr(statement, "aggregates") else statement.calls)]


class Batch:
    def __init__(self, leat):
        self.leat = leat
        self.duck = duckdb.connect(config={"threads": 1})
        self.statements = self.windows = self.rows = self.late = self.tables = self.groups = 0

    def data_set(self, seed):
        data = cases.data(seed)
        rng = random.Random(f"statements of {seed}")
        text, columns = render.rows_table(data)
        self.duck.execute(text, columns)
        self.leat.sql(render.stream(data))
        each = [cases.statement(data, rng) for _ in range(STATEMENTS)]
        made = []
        try:
            # Some pipelines start before the rows are produced, others after.
            early = {at for at, it in enumerate(each) if it.emit != "QUERY" and rng.random() < 0.5}
            for at, statement in enumerate(each):
                source = self.source(data, statement, at, made)
                table = "" if statement.emit == "QUERY" else f"{data.name}_t{at}"
                statement.leat = render.leat(statement, source, table)
                if at in early:
                    self.begin(statement, table, made)
            self.produce(data, rng)
            for at, statement in enumerate(each):
                table = f"{data.name}_t{at}"
                if statement.emit != "QUERY" and at not in early:
                    self.begin(statement, table, made)
                self.run(data, statement, table)
            for at in range(OVERS):
                self.over(data, over.statement(data, rng), len(each) + at, made)
        finally:
            for drop in reversed(made):
                self.leat.sql(drop)
            self.leat.sql(f"DROP STREAM {data.name} DELETE TOPIC;")

    def changing_set(self, seed):
        """Tests a table with updates and deletes, and tables derived from it."""
        table, made = changing.table(seed), []
        text, columns = render.rows_table(table.left)
        self.duck.execute(text, columns)
        try:
            for name, statement in table.statements:
                try:
                    self.leat.sql(statement)
                except StatementError as rejection:
                    raise Mismatch(f"{statement}\n{rejection}") from None
                made.append(f"DROP TABLE {name} DELETE TOPIC;")
            self.leat.produce(table.name, table.records, "none")
            for name, statement, duck, keys, how in table.checks:
                theirs = {tuple(group(row[:keys])): row[keys:] for row in self.duck.execute(duck).fetchall()}
                self.newest(table, f"{statement}\n{duck}", name, keys, how, theirs)
                self.statements += 1
                self.groups += len(theirs)
        finally:
            for drop in reversed(made):
                self.leat.sql(drop)

    def newest(self, table, reported, name, keys, how, theirs):
        """Polls a table until its rows match, because nothing signals that they are final."""
        def matches() -> bool:
            rows, _ = self.leat.sql(f"SELECT * FROM {name};")
            ours = {tuple(row[:keys]): row[keys:] for row in rows}
            if len(ours) != len(rows):
                raise Mismatch("duplicate group")
            compare(how, ours, theirs)
            return True

        try:
            wait_until(f"{name} matches", matches, 0 if isinstance(self.leat, InMemoryClient) else TIMEOUT_S, retry_on=Mismatch)
        except Mismatch as mismatch:
            statements = "\n".join(text for _, text in table.statements)
            raise Mismatch(f"{statements}\nquery: {reported}\n{mismatch}") from None

    def source(self, data, statement, at, made):
        if not statement.flink:
            return data.name
        name = f"{data.name}_f{at}"
        self.leat.sql(render.flink_source(data, statement.disorder, name))
        made.append(f"DROP TABLE {name};")
        return name

    def begin(self, statement, table, made):
        try:
            self.leat.sql(statement.leat)
        except StatementError as rejection:
            raise Mismatch(f"{statement.leat}\n{rejection}") from None
        made.append(f"DROP TABLE {table} DELETE TOPIC;")

    def produce(self, data, rng):
        for from_ in range(0, len(data.records), 150):
            codec = rng.choice(["none", "gzip", "snappy", "lz4", "zstd"])
            self.leat.produce(data.name, data.records[from_ : from_ + 150], codec)

    def run(self, data, statement, table):
        late = self.duck.execute(render.late(statement)).fetchall() if not statement.is_session else []
        try:
            if statement.emit == "QUERY":
                ours = self.query(statement, late)
            else:
                self.leat.sql(f"ADVANCE {self.source_of(statement, data, table)} TO TIMESTAMP '{render.END}';")
                self.leat.settle(table)
                ours = self.table(statement, table, late)
        except (StatementError, Mismatch) as mismatch:
            raise Mismatch(f"{statement.leat}\n{render.duck(statement)}\n{mismatch}") from None
        self.statements += 1
        self.tables += statement.emit != "QUERY"
        self.windows += len(ours)
        self.late += len(late)

    def over(self, data, statement, at, made):
        statement.leat = over.leat(statement, self.source(data, statement, at, made))
        try:
            (due,) = self.duck.execute(over.late(statement)).fetchone()
            ours = by_row(self.query_rows(statement, due))
            compare(how(statement), ours, by_row(self.duck.execute(over.duck(statement)).fetchall()))
        except (StatementError, Mismatch) as mismatch:
            raise Mismatch(f"{statement.leat}\n{over.duck(statement)}\n{mismatch}") from None
        self.statements += 1
        self.rows += len(ours)
        self.late += due

    def query_rows(self, statement, due):
        """Returns the rows of a query that reads to the end, and checks its count of late rows."""
        rows, notices = self.leat.sql(statement.leat, until_end=True)
        reported = sum(int(it.removesuffix(LATE_NOTICE)) for it in notices if it.endswith(LATE_NOTICE))
        if reported != due:
            raise Mismatch(f"{reported} rows are late in Leat, {due} by the definition")
        return rows

    def query(self, statement, late):
        ours = by_window(statement, self.query_rows(statement, len({(p, o) for p, o, _, _ in late})))
        compare(how(statement), ours, self.batch(statement, late))
        return ours

    def table(self, statement, table, late):
        def matching_results() -> tuple[object]:
            reported, due = self.reported_late(table), set(late)
            if reported != due:
                raise Mismatch(f"late in Leat only: {reported - due}\nby the definition only: {due - reported}")
            ours = self.results(statement, table)
            # Excludes the rows that Leat reports as late, not those that it should report.
            compare(how(statement), ours, self.batch(statement, sorted(reported)))
            return (ours,)  # true even if there are none

        # The pipeline has finished, but its output may not have been written yet.
        return wait_until(f"{table} matches", matching_results, TIMEOUT_S, retry_on=Mismatch)[0]

    def results(self, statement, table):
        """Returns the latest value of each window and group, which must be marked as final."""
        newest, finals = {}, set()
        for record in self.leat.consume(table):
            key = json.loads(record["key"])
            group = [key[f"g{at}"] for at in range(len(statement.keys))]
            name = (millis(key["window_start"]), millis(key["window_end"]), *group)
            if name in finals:
                raise Mismatch(f"a final window was emitted again: {record}")
            if any(header["key"] == "leat.final" for header in record.get("headers", [])):
                finals.add(name)
            if record["value"] is None:
                newest.pop(name, None)
                continue
            value = json.loads(record["value"])
            newest[name] = [value[f"a{at}"] for at in range(len(statement.aggregates))]
        if not newest.keys() <= finals:
            raise Mismatch(f"windows that were never final: {newest.keys() - finals}")
        return newest

    def source_of(self, statement, data, table):
        return table.replace("_t", "_f") if statement.flink else data.name

    def reported_late(self, table):
        reported = set()
        for record in self.leat.consume(f"{table}-late"):
            headers = {header["key"]: header["value"] for header in record["headers"]}
            for window in headers["leat.windows"].split(","):
                bounds = re.fullmatch(r"(-?\d+)-(-?\d+)", window).groups()
                reported.add((int(headers["leat.partition"]), int(headers["leat.offset"]), *map(int, bounds)))
        return reported

    def batch(self, statement, late):
        columns = ", ".join(f"unnest(${at + 1}::BIGINT[]) AS {name}" for at, name in enumerate(["p", "o", "ws", "we"]))
        values = [[row[at] for row in late] for at in range(4)]
        self.duck.execute(f"CREATE OR REPLACE TEMP TABLE late AS SELECT {columns}", values)
        return by_window(statement, self.duck.execute(render.duck(statement)).fetchall())


def main():
    parser = argparse.ArgumentParser("leat_tools batch", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--install", action="store_true", help="only install DuckDB")
    parser.add_argument("--memory", action="store_true", help="run without a broker, about ten times faster")
    parser.add_argument("--cases", type=int, default=300, help="statements to run")
    parser.add_argument("--from", dest="first", type=int, help="the first seed (default: LEAT_TEST_SEED, or 1)")
    parser.add_argument("--seed", type=int, help="only this data set")
    args = parser.parse_args()
    args.first = choose_seed(args.first if args.seed is None else args.seed)
    # Stops the broker on SIGTERM too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    leat, started, failed, seed = InMemoryClient() if args.memory else BrokerClient(), time.monotonic(), 0, args.first
    try:
        batch = Batch(leat)
        while batch.statements + failed < args.cases:
            try:
                batch.data_set(seed)
                batch.changing_set(seed)
            except Mismatch as mismatch:
                failed += 1
                print(f"seed {seed}:\n{mismatch}\n", flush=True)
            seed += 1
            if args.seed is not None or failed >= 10:
                break
    finally:
        leat.stop()
    print(f"{batch.windows} windows, {batch.groups} groups and {batch.rows} rows of {batch.statements} statements, {batch.tables} of them tables, "
          f"{batch.late} times a row was late for a window, {time.monotonic() - started:.0f} s")
    print(f"{batch.statements} passed, {failed} failed")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
