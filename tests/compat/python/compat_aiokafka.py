"""Tests aiokafka: admin client, producer (idempotent), and consumer with assigned partitions."""

import asyncio
import logging
from contextlib import suppress

import sample
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition, errors
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic, RecordsToDelete
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from checks import Checks, RetryingClient, change, equal, one_of
from leat_tools.wait import wait_until

WAIT = 20
logging.getLogger("aiokafka").setLevel(logging.CRITICAL)
checks = Checks("aiokafka")
check, topic = checks.check, checks.topic
scratch = topic + "-scratch"
everything = [TopicPartition(topic, p) for p in range(len(sample.CODECS))]
loop = asyncio.new_event_loop()
asyncio.set_event_loop(loop)


def run(awaitable):
    return loop.run_until_complete(asyncio.wait_for(awaitable, WAIT))


async def started():
    client = AIOKafkaAdminClient(bootstrap_servers=checks.bootstrap, request_timeout_ms=WAIT * 1000)
    await client.start()
    return client


def await_result(awaitable):
    """Normalizes admin responses: some errors are raised and others returned, and each API names
    its topic list differently."""
    response = run(awaitable)
    topics = next((getattr(response, n) for n in ("topic_errors", "topic_error_codes", "responses") if hasattr(response, n)), [])
    for topic in topics:
        if topic[1]:
            raise errors.for_code(topic[1])
    return response


def assert_rejected(error, call):
    """Fails unless `call` raises the exception for the protocol error."""
    try:
        call()
    except error:
        return
    raise AssertionError(f"no {error.__name__}")


async def produce(to, records, partition, codec="none", **settings):
    """Sends in chunks of CHUNK, waits for each, and returns the offsets in send order."""
    name = None if codec == "none" else codec
    producer = AIOKafkaProducer(bootstrap_servers=checks.bootstrap, linger_ms=50, compression_type=name,
                                **{"enable_idempotence": True, **settings})
    await producer.start()
    try:
        offsets = []
        for begin in range(0, len(records), sample.CHUNK):
            sent = [await producer.send(to, r.value, r.key, partition, r.timestamp, r.headers)
                    for r in records[begin:begin + sample.CHUNK]]
            await producer.flush()
            # With acks=0 there is no response.
            offsets += [found and found.offset for found in await asyncio.gather(*sent)]
        return offsets
    finally:
        await producer.stop()


async def consuming(body):
    """Calls `body` with a consumer that is in no group, and returns its result."""
    consumer = AIOKafkaConsumer(bootstrap_servers=checks.bootstrap, auto_offset_reset="none")
    await consumer.start()
    try:
        return await body(consumer)
    finally:
        # aiokafka propagates its own cancellation of a task that was waiting for a broker.
        with suppress(asyncio.CancelledError):
            await consumer.stop()


def read(partition, offset, count):
    """Reads `count` records from `offset`, and fails if fewer arrive in time."""

    async def body(consumer):
        consumer.assign([partition])
        if offset is None:
            await consumer.seek_to_beginning(partition)
        else:
            consumer.seek(partition, offset)
        records = []
        while len(records) < count:
            found = await consumer.getmany(timeout_ms=500, max_records=count - len(records))
            records += found.get(partition, [])
        return records

    return run(consuming(body))


def as_record(r):
    return sample.Record(r.timestamp, r.key, r.value, [tuple(h) for h in r.headers])


def topic_config(name):
    (result,) = admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, topic)])
    return {config[0]: config[1] for config in result.resources[0][4]}[name]


def partitions(name):
    return len(admin.describe_topics([name])[0]["partitions"])


admin = RetryingClient(lambda: run(started()), one_of(errors.KafkaConnectionError, errors.NodeNotReadyError), await_result)


def create(name, partitions, config=None):
    with change(one_of(errors.TopicAlreadyExistsError)):
        admin.create_topics([NewTopic(name, partitions, sample.REPLICAS, topic_configs=config or {})])


with check("describe cluster: a controller among the brokers"):
    def controlled():
        cluster = admin.describe_cluster()
        return cluster["controller_id"] in [b["node_id"] for b in cluster["brokers"]]

    wait_until("a controller", controlled)
with check("create topics, with settings"):
    create(topic, len(sample.CODECS), sample.TOPIC_CONFIG)
    create(scratch, 2)
with check("create topic again: TopicAlreadyExistsError"):
    assert_rejected(errors.TopicAlreadyExistsError, lambda: admin.create_topics([NewTopic(topic, 1, 1)]))
with check("list and describe topics"):
    wait_until("both are listed", lambda: {topic, scratch} <= set(admin.list_topics()))
    described = lambda: admin.describe_topics([topic])[0]["partitions"]
    equal([p["partition"] for p in described()], list(range(len(sample.CODECS))))
    wait_until("each has a leader in sync", lambda: all(p["leader"] in p["isr"] and p["leader"] in p["replicas"] for p in described()))
with check("describe configs: what was set at creation, and a default"):
    for name, value in sample.TOPIC_CONFIG.items():
        equal(topic_config(name), value, name)
    equal(topic_config("cleanup.policy"), "delete")
with check("alter configs as a whole: omitted keys revert to their defaults"):
    for more, value in (({"max.message.bytes": "123456"}, "123456"), ({}, "1048588")):
        admin.alter_configs([ConfigResource(ConfigResourceType.TOPIC, topic, configs={**sample.TOPIC_CONFIG, **more})])
        wait_until(f"max.message.bytes is {value}", lambda: topic_config("max.message.bytes") == value)

for partition, codec in enumerate(sample.CODECS):
    records = [sample.record(partition, i, null=b"") for i in range(sample.RECORDS)]
    at = everything[partition]
    with check(f"produce, {codec}: offsets in order"):
        equal(run(produce(topic, records, partition, codec)), list(range(sample.RECORDS)))
    with check(f"read back, {codec}: order, keys, values, headers, timestamps"):
        got = read(at, None, sample.RECORDS)
        equal([r.offset for r in got], list(range(sample.RECORDS)))
        for i, r in enumerate(got):
            different = sample.difference(records[i], as_record(r))
            assert different is None, f"offset {i}: {different}"
    with check(f"read from the middle, {codec}"):
        equal([r.offset for r in read(at, 333, 3)], [333, 334, 335])

some = [sample.record(0, i, null=b"") for i in range(20)]
with check("acks=1 and acks=0 are written too, without idempotence"):
    for acks in (1, 0):
        run(produce(scratch, some, 0, acks=acks, enable_idempotence=False))
    equal(len(read(TopicPartition(scratch, 0), 0, 40)), 40)
with check("list offsets: earliest and latest"):
    equal(run(consuming(lambda c: c.beginning_offsets(everything))), dict.fromkeys(everything, 0))
    equal(run(consuming(lambda c: c.end_offsets(everything))), dict.fromkeys(everything, sample.RECORDS))
with check("seek by timestamp: exact offset and timestamp, in every codec"):
    for time_ms in sample.seek_times():
        want = sample.first_at_or_after(time_ms)
        found = run(consuming(lambda c: c.offsets_for_times(dict.fromkeys(everything, time_ms))))
        for tp in everything:
            got = found[tp] and (found[tp].offset, found[tp].timestamp)
            equal(got, None if want is None else (want, sample.timestamp(want)), f"result for {time_ms}")
with check("read past the end: OffsetOutOfRangeError"):
    assert_rejected(errors.OffsetOutOfRangeError, lambda: read(everything[0], sample.RECORDS + 10, 1))
with check("delete records: new low watermark, and nothing else is lost"):
    low = admin.delete_records({tp: RecordsToDelete(before_offset=sample.DELETED) for tp in everything})
    equal(low, dict.fromkeys(everything, sample.DELETED))
    for partition, tp in enumerate(everything):
        got = read(tp, None, sample.RECORDS - sample.DELETED)
        equal(as_record(got[0]), sample.record(partition, sample.DELETED, null=b""), "first record")
with check("a record over max.message.bytes: MessageSizeTooLargeError"):
    small = scratch + "-small"
    create(small, 1, {"max.message.bytes": "2000"})
    wait_until("it is listed", lambda: small in admin.list_topics())
    big = [sample.Record(sample.EPOCH_MS, None, bytes(5000), [])]
    assert_rejected(errors.MessageSizeTooLargeError, lambda: run(produce(small, big, 0)))
with check("add partitions, and write to a new one"):
    with change(one_of(errors.InvalidPartitionsError)):
        admin.create_partitions({scratch: NewPartitions(4)})
    wait_until("four partitions", lambda: partitions(scratch) == 4)
    run(produce(scratch, some, 3))
    equal(len(read(TopicPartition(scratch, 3), 0, len(some))), len(some))
with check("fewer partitions: InvalidPartitionsError"):
    assert_rejected(errors.InvalidPartitionsError, lambda: admin.create_partitions({scratch: NewPartitions(2)}))
with check("delete topics: gone from the list; again: UnknownTopicOrPartitionError"):
    with change(one_of(errors.UnknownTopicOrPartitionError)):
        admin.delete_topics([scratch, small])
    wait_until("they are gone", lambda: not {scratch, small} & set(admin.list_topics()))
    assert_rejected(errors.UnknownTopicOrPartitionError, lambda: admin.delete_topics([scratch]))

admin.close()
checks.finish()
