"""The transactional producer of `events`, and a consume-transform-produce loop from there to `relayed`."""

import json

from confluent_kafka import Producer, TopicPartition

from .model import LANES, Violation, event
from .workload import REQUEST_TIMEOUT_S, Workload, poll


class Transactional(Workload):
    """Writes the topic of its name."""

    def create(self) -> None:
        self.create_topic(self.name, LANES)
        self.declare(f"CREATE STREAM {self.name} (id BIGINT, lane INT, amount BIGINT, ts BIGINT)"
                     f" WITH (kafka_topic='{self.name}', value_format='JSON', timestamp='ts', idle='never')")

    def connect(self) -> None:
        self.writer: Producer = self.producer({
            "transactional.id": self.name, "compression.type": self.rng.choice(("none", "lz4", "zstd")),
            # librdkafka issue 5511: it waits for a group coordinator that had left the metadata, until any connection closes.
            "connections.max.idle.ms": 15_000})
        self.writer.init_transactions(REQUEST_TIMEOUT_S)
        self.group = self.consumer({"session.timeout.ms": 20_000, "auto.offset.reset": "earliest"})

    def commit(self, rows: list[dict[str, int]], offsets: list[TopicPartition]) -> None:
        """Sometimes aborts wrong rows and offsets first."""
        if self.rng.random() < 0.2:
            self._write([row | {"amount": -1} for row in rows], [TopicPartition(at.topic, at.partition, at.offset + 99) for at in offsets])
            self.writer.flush(REQUEST_TIMEOUT_S)
            self.writer.abort_transaction(REQUEST_TIMEOUT_S)
        self._write(rows, offsets)
        self.writer.commit_transaction(REQUEST_TIMEOUT_S)

    def _write(self, rows: list[dict[str, int]], offsets: list[TopicPartition]) -> None:
        self.writer.begin_transaction()
        for row in rows:
            self.writer.produce(self.name, json.dumps(row), partition=row["lane"])
        self.writer.send_offsets_to_transaction(offsets, self.group.consumer_group_metadata(), REQUEST_TIMEOUT_S)


class Events(Transactional):
    """Each transaction stores `end`, the next id, as a group's offset, which reveals the outcome of a failed commit."""

    end = attempted = target = 0

    def connect(self) -> None:
        super().connect()
        self._read_end()

    def step(self) -> None:
        self.attempted = self.end + LANES
        self.commit([event(id) for id in range(self.end, self.attempted)], [TopicPartition(self.name, 0, self.attempted)])
        self.end = self.attempted
        self._read_end()
        self.checked()

    def backlog(self) -> str | None:
        return f"id {self.end} is not committed" if self.end < self.target else None

    def mark(self) -> None:
        self.marked = self.end

    def check_restored(self) -> None:
        self.end, self.target = self.marked, self.end
        self.run()

    def _read_end(self) -> None:
        (stored,) = self.group.committed([TopicPartition(self.name, 0)], REQUEST_TIMEOUT_S)
        if stored.error:
            raise OSError(stored.error)
        if not self.end <= max(stored.offset, 0) <= self.attempted:
            raise Violation(f"the committed offset is {stored.offset}: {self.end} was acknowledged, and {self.attempted} attempted")
        self.end = max(stored.offset, 0)


class Relay(Transactional):
    """Doubles the amounts."""

    interval_s = 5

    def __init__(self, name: str, events: Events) -> None:
        super().__init__(name, events.brokers)
        self.events, self.latest = events, [-1] * LANES

    def connect(self) -> None:
        super().connect()
        self.pending: list = []
        self.group.subscribe([self.events.name], on_revoke=lambda *_: self.pending.clear())

    def step(self) -> None:
        for message in poll(self.group):
            self.pending.append(message)
        rows = [json.loads(message.value()) for message in self.pending]
        offsets = {message.partition(): message.offset() + 1 for message in self.pending}
        self.pending.clear()
        if rows:
            self.commit([row | {"amount": row["amount"] * 2} for row in rows], [TopicPartition(self.events.name, *at) for at in offsets.items()])
        for row in rows:
            if row["id"] <= self.latest[row["lane"]]:
                raise Violation(f"{row} was consumed again after its offset was committed")
            self.latest[row["lane"]] = row["id"]
            self.checked()

    def backlog(self) -> str | None:
        return f"relayed up to {self.latest}" if min(self.latest) < self.events.end - LANES else None

    def check_restored(self) -> None:
        self.latest = [-1] * LANES
        self.run()
