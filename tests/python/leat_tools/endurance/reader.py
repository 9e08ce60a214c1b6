"""Checks that a topic has each expected row exactly once."""

import json
from collections.abc import Callable

from confluent_kafka import TopicPartition

from .brokers import Brokers
from .model import LANES, Delivery, Violation
from .workload import Workload, poll


class Reader(Workload):
    """`end` returns the id below which all rows are due. With a `statement`, the topic is that pipeline's output."""

    def __init__(self, brokers: Brokers, topic: str, delivery: Delivery, end: Callable[[], int], statement: str = "") -> None:
        super().__init__(f"read-{topic}", brokers)
        self.topic, self.delivery, self.end, self.statement, self.offsets = topic, delivery, end, statement, [0] * LANES
        self.position = (delivery.next, set(delivery.ahead), list(self.offsets))

    def create(self) -> None:
        if self.statement:
            self.declare(f"CREATE {self.statement}")

    def connect(self) -> None:
        self.reader = self.consumer()
        self.reader.assign([TopicPartition(self.topic, *at) for at in enumerate(self.offsets)])

    def step(self) -> None:
        for message in poll(self.reader):
            if message.value() is None:
                self.check_tombstone(message.key())
            else:
                row = json.loads(message.value())
                self.checked(self.delivery.add(row["id"], row["amount"]))
            self.offsets[message.partition()] = message.offset() + 1
        # `mark` runs on another thread, and must not see half of a step.
        self.position = (self.delivery.next, set(self.delivery.ahead), list(self.offsets))

    def check_tombstone(self, key: bytes) -> None:
        raise Violation(f"the key {key!r} was deleted")

    def backlog(self) -> str | None:
        return str(self.delivery) if self.delivery.next < self.end() else None

    def mark(self) -> None:
        self.marked = self.position

    def check_restored(self) -> None:
        self.delivery.next, self.delivery.ahead, self.offsets = self.marked
        self.run()
