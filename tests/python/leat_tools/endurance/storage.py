"""A compacted topic and a tiered topic, which idempotent producers write and new consumers replay."""

import time
from collections import deque
from random import Random

from confluent_kafka import OFFSET_BEGINNING, TopicPartition

from .brokers import RETENTION_S
from .model import Violation, changes, expect, table
from .workload import REQUEST_TIMEOUT_S, Workload, poll, retry, send


class Replayed(Workload):
    """Writes one partition, and replays it every 6 steps."""

    steps = 0

    def write(self) -> None:
        raise NotImplementedError

    def verify(self) -> int:
        """Returns the number of steps that the topic contains."""
        raise NotImplementedError

    def connect(self) -> None:
        self.writer, self.reader = self.producer({"linger.ms": 1000}), self.consumer({"enable.partition.eof": True})

    def step(self) -> None:
        self.write()
        self.steps += 1
        if self.steps % 6 == 0 or self.stopping.is_set():
            expect("the steps in the topic", self.verify(), self.steps)
            self.checked()

    def replay(self, offset: int) -> list:
        self.reader.assign([TopicPartition(self.name, 0, offset)])
        messages = list(poll(self.reader, REQUEST_TIMEOUT_S))
        self.reader.unassign()
        return messages

    def mark(self) -> None:
        self.marked = self.steps

    def check_restored(self) -> None:
        with self.clients:
            self.connect()
            if not self.marked <= (steps := retry(self.verify)) <= self.steps:
                raise Violation(f"{steps} steps were restored, expected {self.marked} to {self.steps}")


class Compacted(Replayed):
    def create(self) -> None:
        self.create_topic(self.name, 1, "cleanup.policy=compact", "min.cleanable.dirty.ratio=0.1")

    def write(self) -> None:
        # The records of a step share a batch, so a restore point has all or none.
        records = [{"key": str(key), "value": None if value is None else str(value)} for key, value in changes(self.steps).items()]
        send(self.writer, self.name, records)

    def verify(self) -> int:
        messages = self.replay(OFFSET_BEGINNING)
        if len(messages) > 10 * RETENTION_S / self.interval_s:
            raise Violation(f"compaction has left {len(messages)} records")
        latest = {int(message.key()): message.value() for message in messages}
        steps = max(latest, default=-1) + 1
        expect("the rows", {key: int(value) for key, value in latest.items() if value is not None}, table(steps))
        return steps


class Tiered(Replayed):
    """Replays the last minute, most of which is only in the store."""

    def create(self) -> None:
        self.create_topic(self.name, 1, "remote.storage.enable=true", "local.retention.ms=5000", "segment.bytes=32768",
                          f"retention.ms={2 * RETENTION_S * 1000}")
        self.written_at: deque[float] = deque(maxlen=60)
        self.marked = self.start = 0

    def write(self) -> None:
        self.written_at.append(time.monotonic())
        send(self.writer, self.name, [{"value": self._value(self.steps)}])
        if not self.marked:
            self.start = self.steps + 1 - sum(at > time.monotonic() - 60 for at in self.written_at)

    def verify(self) -> int:
        messages = self.replay(self.start)
        for offset, message in enumerate(messages, self.start):
            expect("the offset and value", (message.offset(), message.value()), (offset, self._value(offset)))
        return self.start + len(messages)

    @staticmethod
    def _value(offset: int) -> bytes:
        return Random(offset).randbytes(8192)
