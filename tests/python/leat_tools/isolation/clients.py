"""Kafka clients that check what they write and read."""

import threading
from collections import defaultdict
from contextlib import closing
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from ..wait import TIMEOUT_S, wait_until
from .brokers import Violation

Record = tuple[bytes, bytes | None]


def _settings(bootstrap: str) -> dict[str, Any]:
    return {"bootstrap.servers": bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 500}


class Writer:
    """An idempotent producer that remembers what each partition must contain."""

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.sent: dict[tuple[str, int], list[Record]] = defaultdict(list)
        self._errors: list[str] = []
        self.reconnect()

    def reconnect(self) -> None:
        settings = {"enable.idempotence": True, "delivery.report.only.error": True, "batch.num.messages": 200}
        self._producer = Producer(_settings(self.bootstrap) | settings)

    def wait_for_partitions(self, topic: str, count: int) -> None:
        wait_until(f"{topic} has {count} partitions",
                   lambda: len(self._producer.list_topics(topic, TIMEOUT_S).topics[topic].partitions) == count)

    def send(self, topic: str, partition: int, record: Record, time_ms: int = 0) -> None:
        self.sent[topic, partition].append(record)
        self._producer.produce(topic, key=record[0], value=record[1], partition=partition, timestamp=time_ms,
                               on_delivery=lambda error, _: self._errors.append(f"{topic}-{partition}: {error}"))

    def flush(self) -> None:
        if (pending := self._producer.flush(TIMEOUT_S)) or self._errors:
            raise Violation(f"{pending} records are not acknowledged; errors: {self._errors[:3]}")

    def verify(self) -> None:
        """Reads every partition from its beginning."""
        with closing(Reader(self)) as reader:
            reader.finish()


class Reader:
    """A consumer that must get exactly the records of a writer, in order."""

    def __init__(self, writer: Writer) -> None:
        self._sent, self._next = writer.sent, dict.fromkeys(writer.sent, 0)
        self._consumer = Consumer(_settings(writer.bootstrap) | {"group.id": "reader", "enable.auto.commit": False})
        self._consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for topic, partition in self._next])

    def poll(self) -> bool:
        """Returns whether all records have been read."""
        for message in self._consumer.consume(100_000, 0.1):
            if message.error():
                raise Violation(f"the consumer got {message.error()}")
            partition = (message.topic(), message.partition())
            offset = self._next[partition]
            if message.offset() != offset or [(message.key(), message.value())] != self._sent[partition][offset : offset + 1]:
                raise Violation(f"{partition} has {message.value()!r} at {message.offset()} instead of the record at {offset}")
            self._next[partition] += 1
        return all(offset == len(self._sent[partition]) for partition, offset in self._next.items())

    def finish(self) -> None:
        wait_until(lambda: f"the consumer reads all records, and is at {self._next}", self.poll)

    def close(self) -> None:
        self._consumer.close()


class Application(threading.Thread):
    """Produces to and consumes from a topic that no statement reads."""

    TOPIC, PARTITIONS = "application", 3

    def __init__(self, writer: Writer) -> None:
        super().__init__(daemon=True)
        self.writer, self._finishing, self._abandoned = writer, threading.Event(), threading.Event()
        self._failure: Exception | None = None
        self.start()

    def _send(self) -> None:
        for partition in range(self.PARTITIONS):
            self.writer.send(self.TOPIC, partition, (b"key", b"%d" % len(self.writer.sent[self.TOPIC, partition])))

    def run(self) -> None:
        try:
            self._send()
            with closing(Reader(self.writer)) as reader:
                while not self._finishing.wait(0.1):
                    self._send()
                    reader.poll()
                if not self._abandoned.is_set():
                    self.writer.flush()
                    reader.finish()
        except Exception as error:
            self._failure = error

    def finish(self) -> None:
        """Stops producing, and waits until everything is consumed."""
        self._finishing.set()
        self.join()
        if self._failure:
            raise self._failure

    def close(self) -> None:
        self._abandoned.set()
        self._finishing.set()
        self.join()
