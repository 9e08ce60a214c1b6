"""Tests pykafka 2.8, which uses message formats 0 and 1 and request versions that Apache Kafka 4
removed. confluent-kafka reads what pykafka writes, and writes what it reads.

A run tests one `broker_version`, because pykafka caches its request versions for the whole process."""

import re
import subprocess
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path

import sample
from checks import Checks, equal
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from leat_tools.ports import free_port
from leat_tools.wait import wait_until
from pykafka import KafkaClient, ManagedBalancedConsumer, SimpleConsumer, Topic
from pykafka.common import CompressionType
from sample import Record
from stage import Stage

WAIT = 60
# The message format for each `broker_version`. From 0.10 on, pykafka sends ApiVersions and chooses
# the newest request versions that it has, so later versions behave the same.
FORMATS = {"0.8.2": 0, "0.9.0": 0, "0.10.0": 1}
DEFAULT_VERSION = "0.9.0"
CODECS = [codec for codec in sample.CODECS if codec != "zstd"]
PARTITIONS = range(len(CODECS))
NO_TIMESTAMP = -1
CLOCK_SKEW_MS = 3_600_000
checks = Checks("pykafka", **{"--broker-version": {"choices": FORMATS, "default": DEFAULT_VERSION}})
check, name, version = checks.check, checks.topic, checks.args.broker_version
CURRENT = {"bootstrap.servers": checks.bootstrap}
admin = AdminClient(CURRENT)


def create(topic: str) -> None:
    admin.create_topics([NewTopic(topic, len(PARTITIONS), config=sample.TOPIC_CONFIG)])[topic].result(WAIT)

    def has_leaders() -> bool:
        partitions = admin.list_topics(timeout=WAIT).topics.get(topic)
        return partitions is not None and sum(one.leader >= 0 for one in partitions.partitions.values()) == len(PARTITIONS)

    wait_until(f"{topic} has leaders", has_leaders)


def records(partition: int) -> list[Record]:
    """The sample as the message format can hold it: without headers, and in format 0 without timestamps."""
    full = (sample.record(partition, i) for i in range(sample.RECORDS))
    return [record._replace(headers=[], timestamp=record.timestamp if FORMATS[version] else NO_TIMESTAMP) for record in full]


def assert_records(got: list[tuple[int, Record]], expected: list[Record], start: int = 0) -> None:
    equal([offset for offset, _ in got], list(range(start, len(expected))), "the list of offsets")
    for offset, record in got:
        difference = sample.difference(expected[offset], record)
        assert difference is None, f"offset {offset}: {difference}"


def current_write(topic: str, partition: int, values: Iterable[Record], codec: str = "none") -> None:
    producer = Producer({**CURRENT, "compression.type": codec, "enable.idempotence": True, "batch.num.messages": sample.CHUNK})
    for record in values:
        producer.produce(topic, record.value, record.key, partition, timestamp=record.timestamp, headers=record.headers)
    equal(producer.flush(WAIT), 0, "the number of unsent records")


def producer_timestamp(stored: int) -> int:
    """Leat stores its own time for a message without a timestamp, where Apache Kafka stores -1."""
    return NO_TIMESTAMP if abs(stored - time.time() * 1000) < CLOCK_SKEW_MS else stored


def current_read(topic: str, partition: int) -> list[tuple[int, Record]]:
    consumer = Consumer({**CURRENT, "group.id": "unused", "enable.auto.commit": False, "check.crcs": True, "fetch.wait.max.ms": 10})
    consumer.assign([TopicPartition(topic, partition, 0)])
    messages = consumer.consume(sample.RECORDS, WAIT)
    consumer.close()
    equal([message.error() for message in messages if message.error()], [], "the list of errors")
    return [(m.offset(), Record(producer_timestamp(m.timestamp()[1]), m.key(), m.value(), m.headers() or [])) for m in messages]


def committed(group: str, topic: str) -> list[int]:
    consumer = Consumer({**CURRENT, "group.id": group})
    found = consumer.committed([TopicPartition(topic, partition) for partition in PARTITIONS], WAIT)
    consumer.close()
    return [one.offset for one in found]


def write(topic: Topic, partition: int, values: list[Record], codec: str) -> list[int]:
    """Sends in chunks of CHUNK, waits for each, and returns the offsets in send order."""
    offsets = []
    with topic.get_producer(partitioner=lambda *_: topic.partitions[partition], compression=getattr(CompressionType, codec.upper()),
                            linger_ms=20, min_queued_messages=sample.CHUNK, delivery_reports=True) as producer:
        for first in range(0, len(values), sample.CHUNK):
            chunk = values[first:first + sample.CHUNK]
            for record in chunk:
                producer.produce(record.value, record.key, None if record.timestamp == NO_TIMESTAMP else record.timestamp)
            for _ in chunk:
                message, error = producer.get_delivery_report(timeout=WAIT)
                equal(error, None, "the delivery error")
                offsets.append(message.offset)
    return offsets


def take(consumer: SimpleConsumer | ManagedBalancedConsumer, count: int) -> list[tuple[int, Record]]:
    got: list[tuple[int, Record]] = []
    while len(got) < count:
        message = consumer.consume()
        assert message, f"{len(got)} of {count} records in {WAIT} s"
        timestamp = message.timestamp if message.protocol_version else NO_TIMESTAMP
        got.append((message.offset, Record(timestamp, message.partition_key, message.value, [])))
    return got


def simple_consumer(topic: Topic, partition: int, group: str | None = None) -> SimpleConsumer:
    return topic.get_simple_consumer(group, partitions=[topic.partitions[partition]], consumer_timeout_ms=WAIT * 1000,
                                     fetch_wait_max_ms=10)


def read(topic: Topic, partition: int, start: int = 0, seek: bool = False) -> list[tuple[int, Record]]:
    """Reads from `start` to the end. Without `seek`, the consumer must find `start` by itself."""
    consumer = simple_consumer(topic, partition)
    if seek:
        # pykafka takes the last consumed offset.
        consumer.reset_offsets([(topic.partitions[partition], start - 1)])
    try:
        return take(consumer, sample.RECORDS - start)
    finally:
        consumer.stop()


def check_records() -> None:
    own = f"{name}-own"
    with check(f"{version}: metadata lists the partitions and their leaders"):
        create(own)
        client = KafkaClient(checks.bootstrap, broker_version=version)
        topic, current = client.topics[own], client.topics[name]
        equal(sorted(topic.partitions), list(PARTITIONS))
        assert all(partition.leader in partition.isr for partition in topic.partitions.values())
        # A retry would reorder records.
        wait_until("the leaders serve", lambda: not any(one.err for one in topic.latest_available_offsets().values()))
    for partition, codec in enumerate(CODECS):
        expected = records(partition)
        with check(f"{version}, {codec}: pykafka writes; it and confluent-kafka read every field back"):
            equal(write(topic, partition, expected, codec), list(range(sample.RECORDS)))
            assert_records(current_read(own, partition), expected)
            assert_records(read(topic, partition), expected)
        with check(f"{version}, {codec}: pykafka reads what confluent-kafka wrote, also from the middle of a batch"):
            assert_records(read(current, partition), expected)
            assert_records(read(current, partition, 333, seek=True), expected, 333)
    with check(f"{version}: a simple consumer resumes from its committed offset"):
        for start in (0, 130):
            consumer = simple_consumer(topic, 1, own)
            equal([offset for offset, _ in take(consumer, 130)], list(range(start, start + 130)))
            consumer.commit_offsets()
            consumer.stop()
        equal(committed(own, own)[1], 260, "the committed offset")
    with check(f"{version}: after records are deleted, offsets are listed and a consumer resets to the new start"):
        for deletion in admin.delete_records([TopicPartition(own, partition, sample.DELETED) for partition in PARTITIONS]).values():
            deletion.result(WAIT)
        for listed, offset in ((topic.earliest_available_offsets(), sample.DELETED), (topic.latest_available_offsets(), sample.RECORDS)):
            equal({partition: one.offset for partition, one in listed.items()}, dict.fromkeys(PARTITIONS, [offset]))
        assert_records(read(topic, 2, sample.DELETED), records(2), sample.DELETED)


def check_group() -> None:
    group = f"{name}-group"

    def join() -> ManagedBalancedConsumer:
        client = KafkaClient(checks.bootstrap, broker_version=version)
        topic = client.topics[name]
        return topic.get_balanced_consumer(group, managed=True, consumer_timeout_ms=WAIT * 1000, heartbeat_interval_ms=200)

    def is_assigned(member: ManagedBalancedConsumer, count: int) -> bool:
        return len(member.partitions or ()) == count

    with check(f"{version}: two balanced consumers share the partitions, and one resumes where the other left"):
        one, two = join(), join()
        wait_until("each has two partitions", lambda: is_assigned(one, 2) and is_assigned(two, 2))
        equal(sorted([*one.partitions, *two.partitions]), list(PARTITIONS), "the assignment")
        take(two, 300)
        two.commit_offsets()
        two.stop()
        wait_until("the other has all partitions", lambda: is_assigned(one, len(PARTITIONS)))
        equal(sum(committed(group, name)), 300, "the sum of the committed offsets")
        take(one, len(PARTITIONS) * sample.RECORDS - 300)
        one.commit_offsets()
        one.stop()
        equal(committed(group, name), [sample.RECORDS] * len(PARTITIONS), "the list of committed offsets")


def check_page(stage: Stage) -> None:
    topic, port = f"{name}-page", free_port()

    def request(method: str, path: str, body: str | None = None) -> HTTPResponse:
        connection = HTTPConnection("127.0.0.1", port, timeout=WAIT)
        connection.request(method, path, body)
        response = connection.getresponse()
        equal(response.status, 200, f"the status of {method} {path}")
        return response

    def start() -> subprocess.Popen[bytes]:
        process = stage.start("flask", sys.executable, "-B", Path(__file__).with_name("pykafka_app.py"), checks.bootstrap, topic, str(port))

        def serves() -> bool:
            assert process.poll() is None, f"the application exited with status {process.returncode}"
            with suppress(ConnectionRefusedError):
                return bool(request("GET", "/").read())
            return False

        wait_until("the application serves", serves)
        return process

    def assert_page(messages: list[str]) -> None:
        listed = lambda: sorted(re.findall("<li>(.*?)</li>", request("GET", "/").read().decode()))
        wait_until(f"the page lists {len(messages)} messages", lambda: len(listed()) >= len(messages))
        equal(listed(), messages, "the page")

    posted, later = ([f"{source} {i}" for i in range(10)] for source in ("posted", "written"))
    with check("Flask: posted messages are produced, and the balanced consumer lists them on the page"):
        create(topic)
        application = start()
        positions = {request("POST", "/messages", message).read() for message in posted}
        equal(len(positions), len(posted), "the number of distinct positions")
        assert_page(posted)
    with check("Flask: after a restart, the page lists only what confluent-kafka wrote meanwhile"):
        stage.end(application)
        for partition in PARTITIONS:
            current_write(topic, partition, (Record(0, None, message.encode(), []) for message in later[partition::len(PARTITIONS)]))
        start()
        assert_page(later)
    with check("Flask: the simple consumer streams all messages as server-sent events, then a new one"):
        with request("GET", "/stream") as response:
            events = (line.decode().removeprefix("data: ").strip() for line in response if line.strip())
            equal(sorted(next(events) for _ in posted + later), posted + later)
            request("POST", "/messages", "live").read()
            equal(next(events), "live")


with check(f"{version}: confluent-kafka writes the sample, with headers, in every codec"):
    create(name)
    for partition, codec in enumerate(CODECS):
        current_write(name, partition, (sample.record(partition, i) for i in range(sample.RECORDS)), codec)
check_records()
# Kafka 0.8 has no group membership requests.
if version != "0.8.2":
    check_group()
if version == DEFAULT_VERSION:
    with Stage(checks) as stage:
        check_page(stage)
checks.finish()
