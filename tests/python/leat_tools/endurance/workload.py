"""The life cycle of a workload. A request may fail during a fault, but a result may never be wrong, and checks may not cease."""

import logging
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from http.client import HTTPException
from random import Random
from typing import Any

import psycopg
from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

from ..leat import CommandError
from ..sql_client import StatementError
from ..wait import wait_until
from .brokers import RETENTION_S, Brokers
from .model import Violation, expect

REQUEST_ERRORS = (KafkaException, OSError, HTTPException, CommandError, StatementError, psycopg.Error)
REQUEST_TIMEOUT_S = 60
# A reader that is further behind loses records to retention.
STALL_TIMEOUT_S = RETENTION_S


def retry(request: Callable[..., Any], *arguments: object, applied: tuple[str, ...] = ()) -> Any:
    """Repeats a request until it succeeds. `applied` are the errors which show that a failed attempt has taken effect."""
    has_failed = False

    def attempt() -> list[Any]:
        nonlocal has_failed
        try:
            return [request(*arguments)]
        except REQUEST_ERRORS as error:
            logging.info("%r", error)
            if any(text in str(error) for text in applied):
                if has_failed:
                    return [None]
            else:
                has_failed = True
            raise

    return wait_until("the request succeeds", attempt, STALL_TIMEOUT_S, retry_on=REQUEST_ERRORS, interval_s=1)[0]


def eventually(subject: str, read: Callable[[], object], expected: object) -> None:
    actual = None

    def matches() -> bool:
        nonlocal actual
        actual = retry(read)
        return actual == expected

    wait_until(lambda: f"{subject}: {actual}, expected {expected}", matches, STALL_TIMEOUT_S - 10, interval_s=1)


def poll(consumer: Consumer, timeout_s: float = 0) -> Iterator[Any]:
    """Yields records until none arrives in time, or until the end of a partition if the consumer reports that."""
    while (message := consumer.poll(timeout_s)) is not None:
        if not (error := message.error()):
            yield message
        elif error.code() == KafkaError._PARTITION_EOF:
            return
        elif error.code() in (KafkaError._AUTO_OFFSET_RESET, KafkaError._LOG_TRUNCATION, KafkaError._BAD_MSG):
            raise Violation(f"{message.topic()}-{message.partition()}: {error}")
        else:
            raise KafkaException(error)
    if timeout_s:
        raise TimeoutError(f"no record within {timeout_s} s")


def send(producer: Producer, topic: str, records: list[dict[str, Any]]) -> None:
    """Waits for the acknowledgements. An idempotent producer must outlast every fault."""
    errors: list[KafkaError | None] = []

    def on_delivery(error: KafkaError | None, _: Message) -> None:
        errors.append(error)

    for record in records:
        producer.produce(topic, **record, on_delivery=on_delivery)
    producer.flush(STALL_TIMEOUT_S)
    expect(f"the errors of the writes to {topic}", errors, [None] * len(records))


def discard(producer: Producer) -> None:
    """Closing raises a fatal error once more. A producer is fenced if a fault makes its transaction time out."""
    producer.purge()
    try:
        producer.close()
    except KafkaException as error:
        if error.args[0].code() != KafkaError._FENCED:
            raise


class Workload:
    interval_s = 3.0

    def __init__(self, name: str, brokers: Brokers) -> None:
        self.name, self.brokers, self.rng = name, brokers, Random()
        self.checks, self.errors, self.checked_at, self.last_error = 0, 0, time.monotonic(), ""
        self.stopping, self.clients, self._is_connected = threading.Event(), ExitStack(), False

    def create(self) -> None:
        """Creates topics and statements, while no fault is injected."""

    def connect(self) -> None:
        """Creates the clients: before the first step, and after one has failed."""

    def step(self) -> None:
        raise NotImplementedError

    def backlog(self) -> str | None:
        """Describes the acknowledged input whose results have not been checked."""
        return None

    def mark(self) -> None:
        """Remembers what a later restore point must contain."""

    def check_restored(self) -> None:
        """Checks the restored cluster, after the workloads that were started earlier have done so."""

    def checked(self, count: int = 1) -> None:
        if count:
            self.checks, self.checked_at = self.checks + count, time.monotonic()

    def run(self) -> None:
        """Runs until `stopping` is set and the backlog is empty."""
        try:
            while not self.stopping.wait(self.interval_s):
                self._attempt()
            wait_until(self.backlog, lambda: self._attempt() and not self.backlog(), STALL_TIMEOUT_S, interval_s=0.5)
        finally:
            self.disconnect()

    def disconnect(self) -> None:
        self._is_connected = False
        self.clients.close()

    def consumer(self, settings: dict[str, object] | None = None) -> Consumer:
        return self.clients.enter_context(closing(Consumer({
            **self.brokers.client(), "client.id": self.name, "group.id": self.name, "enable.auto.commit": False, "check.crcs": True,
            "auto.offset.reset": "error", "isolation.level": "read_committed", "fetch.wait.max.ms": 3000, **(settings or {})})))

    def producer(self, settings: dict[str, object] | None = None) -> Producer:
        producer = Producer({**self.brokers.client(), "client.id": self.name, "enable.idempotence": True, **(settings or {})})
        self.clients.callback(discard, producer)
        return producer

    def create_topic(self, name: str, partitions: int, *configs: str) -> None:
        retry(self.brokers.command, "topic", "create", name, "-p", partitions, *(f"-c{config}" for config in configs), applied=("exists",))

    def declare(self, statement: str, user: str = "app") -> None:
        retry(self.brokers.sql, statement, user, applied=("already_exists",))

    def _attempt(self) -> bool:
        try:
            if not self._is_connected:
                self.connect()
                self._is_connected = True
            self.step()
            return True
        except REQUEST_ERRORS as error:
            logging.info("%r", error)
            self.errors, self.last_error = self.errors + 1, repr(error)
            self.disconnect()
            return False
