"""One run: its pipelines, and the checks at its end."""

import time
from collections import Counter
from dataclasses import dataclass
from random import Random
from typing import Any

from ..wait import wait_until
from . import statements
from .brokers import Brokers, Row, Violation
from .clients import Application, Writer
from .sources import Sources
from .statements import Statement

RESULTS_TIMEOUT_S = 300


@dataclass
class Size:
    events: int
    # Orders in one write. There is one before the first event, and at most two for each event.
    rows: int


class Mismatch(Violation):
    """A result differs from DuckDB's."""


def compare(subject: str, rows: list[Row], expected: Counter[tuple[Any, ...]]) -> None:
    actual = Counter(tuple(row.values()) for row in rows)
    if actual != expected:
        missing, extra = expected - actual, actual - expected
        raise Mismatch(f"{subject}: of {expected.total()} rows, {missing.total()} are missing, such as {sorted(missing, key=str)[:3]}, "
                       f"and {extra.total()} are extra, such as {sorted(extra, key=str)[:3]}")


class Scenario:
    def __init__(self, brokers: Brokers, rng: Random, size: Size, counts: Counter[str]) -> None:
        self.brokers, self.rng, self.size, self.counts = brokers, rng, size, counts
        self.sources = Sources(brokers, Random(rng.random()), (2 * size.events + 1) * size.rows)
        candidates = statements.ordinary(rng)
        rng.shuffle(candidates)
        self.aggregate = next(statement for statement in candidates if statement.is_plain_aggregate)
        self.aggregate.rules = rng.choice((2, 3, 3))
        self.unused = [statement for statement in candidates if statement is not self.aggregate]
        self.ordinary = [self.aggregate, *(self.unused.pop() for _ in range(3))]
        self.careless = rng.sample(statements.careless(rng), rng.randint(1, 2))
        self._names = 0
        brokers.command("topic", "create", Application.TOPIC, "--partitions", Application.PARTITIONS)
        self.application = Application(Writer(brokers.bootstrap))

    def close(self) -> None:
        self.application.close()

    def log(self, line: str) -> None:
        with open(self.brokers.directory / "steps.log", "a") as log:
            print(time.strftime("%T", time.gmtime()), line, file=log)

    def execute(self, script: str) -> None:
        self.log(script)
        self.brokers.sql(script)

    def new_name(self, prefix: str) -> str:
        self._names += 1
        return f"{prefix}_{self._names}"

    def create(self, statement: Statement) -> None:
        statement.partitions = self.rng.randint(1, 3)
        self.execute(statement.create())

    def write(self) -> None:
        self.sources.write(self.size.rows)

    def start(self) -> None:
        self.write()
        for statement in self.ordinary + self.careless:
            self.create(statement)

    def finish(self) -> None:
        self.log("finish")
        self.sources.close_windows()
        # First, since the others may be waiting for their memory.
        for statement in self.careless:
            self.counts[f"careless pipelines {self._outcome(statement, may_stop=True)}"] += 1
            self.execute(f"DROP {statement.kind} {statement.name} DELETE TOPIC;")
        for statement in self.ordinary:
            self.counts[f"ordinary pipelines {self._outcome(statement, may_stop=False)}"] += 1
        self.application.finish()
        self.sources.writer.verify()
        self.brokers.check()
        if panics := self.brokers.panics():
            raise Violation(panics[0])

    def _outcome(self, statement: Statement, may_stop: bool) -> str:
        expected = self.sources.expected(statement.reference)

        def outcome() -> str:
            self.brokers.check()
            state = next(row["state"] for row in self.brokers.sql("SHOW PIPELINES;") if row["pipeline"] == statement.name)
            if may_stop and state.startswith(("stopped: ", "paused: ")):
                self.log(f"{statement.name} {state}")
                return "stopped with a reason"
            compare(f"{statement.name} ({state})", self.brokers.sql(f"SELECT {statement.columns} FROM {statement.name};"), expected)
            return "equal to DuckDB"

        return wait_until(statement.create(), outcome, RESULTS_TIMEOUT_S, retry_on=Mismatch, interval_s=1)
