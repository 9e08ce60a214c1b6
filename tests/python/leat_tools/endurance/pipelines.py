"""Pipelines over `events`. Each release creates its own, which start at the id `first`."""

import json
from collections.abc import Sequence
from typing import Any

from .model import EPOCH_MS, LANES, Delivery, Violation, amount, expect
from .reader import Reader
from .transactions import Events
from .workload import Workload

WINDOW_S, WINDOW_RETENTION_S = 5, 45
WINDOW_IDS = WINDOW_S * LANES
# Actions replace it with other conditions that every row meets.
CONDITION = "lane < 100"


def window_sum(id: int) -> int:
    window, lane = divmod(id, LANES)
    return sum(map(amount, range(window * WINDOW_IDS + lane, (window + 1) * WINDOW_IDS, LANES)))


class WindowReader(Reader):
    def check_tombstone(self, key: bytes) -> None:
        """Only expired windows are deleted. The transaction that expired one may not be acknowledged yet."""
        latest_s = (self.end() // LANES + 1) * WINDOW_S
        if not 0 <= (json.loads(key)["window_start"] - EPOCH_MS) / 1000 <= latest_s - WINDOW_RETENTION_S:
            super().check_tombstone(key)


def pipelines(events: Events, suffix: str, first: int, tripled: str) -> list[Reader]:
    """`tripled` is an expression for three times the amount."""
    def reader(kind: str, name: str, query: str, delivery: Delivery) -> Reader:
        topic = f"{name}_{suffix}"
        statement = f"{kind} {topic} WITH (kafka_topic='{topic}', partitions={LANES}) AS {query}"
        if kind == "STREAM":
            return Reader(events.brokers, topic, delivery, lambda: events.end, statement)
        # The last window stays open.
        return WindowReader(events.brokers, topic, delivery, lambda: (events.end - 1) // WINDOW_IDS * LANES, statement)

    projection = f"SELECT id, {tripled} AS amount FROM events WHERE id >= {first} AND {CONDITION}"
    windows = f"""SELECT lane, MIN(id) / {WINDOW_IDS} * {LANES} + MIN(id) % {LANES} AS id, SUM(amount) AS amount FROM events
        WINDOW TUMBLING (SIZE {WINDOW_S} SECONDS, RETENTION {WINDOW_RETENTION_S} SECONDS, GRACE PERIOD 0 SECONDS)
        WHERE id >= {first} AND {CONDITION} GROUP BY lane EMIT FINAL"""
    join = f"""SELECT e.id AS k, AS_VALUE(e.id) AS id, e.amount + r.amount AS amount FROM events e
        JOIN relayed r WITHIN 5 SECONDS GRACE PERIOD 0 SECONDS ON e.id = r.id WHERE e.id >= {first} AND e.{CONDITION}"""
    return [
        reader("STREAM", "tripled", projection, Delivery(first, lambda id: 3 * amount(id))),
        reader("TABLE", "windows", windows, Delivery(first // WINDOW_S, window_sum)),
        reader("STREAM", "joined", join, Delivery(first, lambda id: 3 * amount(id))),
    ]


class Totals(Workload):
    """Queries an aggregate that outlives its source's records. Each row must cover a growing prefix of its lane."""

    interval_s = 5
    kind = "TABLE"

    def __init__(self, name: str, events: Events, first: int) -> None:
        super().__init__(name, events.brokers)
        self.events, self.first, self.counts = events, first, [0] * LANES

    def create(self) -> None:
        self.declare(f"CREATE {self.kind} {self.name} WITH (partitions=1) AS SELECT lane, COUNT(*) AS n, SUM(amount) AS total,"
                     f" MAX(id) AS latest FROM events WHERE id >= {self.first} GROUP BY lane")

    def query(self, text: str) -> Sequence[Sequence[Any]]:
        return self.brokers.sql(text)

    def step(self) -> None:
        counts = [0] * LANES
        for lane, count, total, latest in self.query(f"SELECT lane, n, total, latest FROM {self.name}"):
            ids = range(self.first + lane, latest + 1, LANES)
            expect(f"the count and sum of lane {lane} up to id {latest}", (count, total), (len(ids), sum(map(amount, ids))))
            counts[lane] = count
        if any(now < before for now, before in zip(counts, self.counts)):
            raise Violation(f"the counts went back from {self.counts} to {counts}")
        self.checked(min(counts) - min(self.counts))
        self.counts = counts

    def backlog(self) -> str | None:
        return f"the counts are {self.counts}" if self.first + min(self.counts) * LANES < self.events.end else None

    def mark(self) -> None:
        self.marked = self.counts

    def check_restored(self) -> None:
        self.counts = self.marked
        self.run()


class Balance(Workload):
    """Subtracts one view of `events` from another. The difference is 0 only if both are read at the same cut."""

    interval_s = 5

    def __init__(self, name: str, events: Events, first: int) -> None:
        super().__init__(name, events.brokers)
        self.events, self.first, self.count = events, first, 0

    def create(self) -> None:
        for view, key in ("by_lane", "lane"), ("by_parity", "id % 2"):
            self.declare(f"CREATE MATERIALIZED VIEW {view} WITH (partitions=1) AS SELECT {key} AS k, COUNT(*) AS n, SUM(amount) AS total"
                         f" FROM events WHERE id >= {self.first} GROUP BY 1")
        self.declare(f"CREATE MATERIALIZED VIEW {self.name} WITH (partitions=1) AS SELECT SUM(n) AS n, SUM(total) AS total"
                     " FROM (SELECT n, total FROM by_lane UNION ALL SELECT 0, -total FROM by_parity) AS both_views")

    def step(self) -> None:
        for count, total in self.brokers.sql(f"SELECT n, total FROM {self.name} WHERE n IS NOT NULL"):
            expect(f"the difference of the views after {count} events", total, 0)
            if count < self.count:
                raise Violation(f"the count went back from {self.count} to {count}")
            self.checked(count - self.count)
            self.count = count

    def backlog(self) -> str | None:
        return f"the count is {self.count}" if self.first + self.count < self.events.end else None

    def mark(self) -> None:
        self.marked = self.count

    def check_restored(self) -> None:
        self.count = self.marked
        self.run()
