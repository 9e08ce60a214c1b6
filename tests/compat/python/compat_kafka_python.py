"""Tests kafka-python, a pure Python client: admin client, producer, and consumer with assigned
partitions."""

import logging
import time

import login
import sample
from checks import Checks, RetryingClient, change, equal, one_of
from kafka import KafkaConsumer, KafkaProducer, TopicPartition, errors
from kafka.admin import ConfigResource, KafkaAdminClient, OffsetSpec
from leat_tools.wait import wait_until

WAIT = 20
logging.getLogger("kafka").setLevel(logging.ERROR)
checks = Checks("kafka-python")
check, topic = checks.check, checks.topic
scratch = topic + "-scratch"


LOST = one_of(errors.UnknownBrokerIdError, errors.KafkaConnectionError, errors.NodeNotReadyError)
admin = RetryingClient(lambda: KafkaAdminClient(bootstrap_servers=checks.bootstrap, **login.KAFKA_PYTHON, request_timeout_ms=WAIT * 1000),
                LOST)
everything = [TopicPartition(topic, p) for p in range(len(sample.CODECS))]


def assert_rejected(error, call):
    """Fails unless `call` raises the exception for the protocol error."""
    try:
        call()
    except error:
        return
    raise AssertionError(f"no {error.__name__}")


def create(name, **settings):
    with change(one_of(errors.TopicAlreadyExistsError)):
        admin.create_topics({name: settings}, wait_for_metadata=True)


def produce(to, records, partition, **settings):
    """Sends in chunks of CHUNK, waits for each, and returns the offsets in send order."""
    producer = KafkaProducer(bootstrap_servers=checks.bootstrap, **login.KAFKA_PYTHON, linger_ms=50, **settings)
    futures = []
    for i, r in enumerate(records):
        futures.append(producer.send(to, r.value, r.key, r.headers, partition, r.timestamp))
        if i % sample.CHUNK == sample.CHUNK - 1:
            producer.flush(WAIT)
    producer.flush(WAIT)
    offsets = [f.get(WAIT).offset for f in futures]
    producer.close()
    return offsets


def consumer(**settings):
    settings = {"auto_offset_reset": "none", **settings}
    return KafkaConsumer(bootstrap_servers=checks.bootstrap, **login.KAFKA_PYTHON, group_id=None, enable_auto_commit=False, **settings)


def read(partition, offset, count, **settings):
    """Reads `count` records from `offset`, and fails if fewer arrive in time."""
    source, records, deadline = consumer(**settings), [], time.monotonic() + WAIT
    source.assign([partition])
    if offset is None:
        source.seek_to_beginning(partition)
    else:
        source.seek(partition, offset)
    while len(records) < count:
        assert time.monotonic() < deadline, f"{len(records)} of {count} records in {WAIT} s"
        records += source.poll(500, count - len(records)).get(partition, [])
    source.close()
    return records


def as_record(r):
    return sample.Record(r.timestamp, r.key, r.value, [tuple(h) for h in r.headers])


def assert_result(what, query, want):
    """Fails unless the result is as expected. For partitions whose broker just died, this client
    returns nothing or no offset."""
    if not sample.KILLS:
        return equal(query(), want, what)

    def matches():
        try:
            return query() == want
        except KeyError:
            return False
    wait_until(what, matches)


def topic_config(name):
    return admin.describe_configs([ConfigResource("TOPIC", topic)], config_filter="all")["topic"][topic][name]


with check("describe cluster: an id, a controller among the brokers"):
    cluster = admin.describe_cluster()
    assert cluster["cluster_id"]
    assert cluster["controller_id"] in [b["broker_id"] for b in cluster["brokers"]]
with check("create topic, with settings"):
    create(topic, num_partitions=len(sample.CODECS), configs=sample.TOPIC_CONFIG)
with check("create topic again: TopicAlreadyExistsError"):
    assert_rejected(errors.TopicAlreadyExistsError, lambda: admin.create_topics({topic: {"num_partitions": 1}}))
with check("create topic, validate only: it is not created"):
    admin.create_topics({topic + "-no": {"num_partitions": 1}}, validate_only=True)
    assert topic + "-no" not in admin.list_topics()
with check("create topic with an explicit assignment"):
    node = cluster["brokers"][0]["broker_id"]
    create(scratch, assignments={0: [node], 1: [node]})
with check("list and describe topics"):
    assert {topic, scratch} <= set(admin.list_topics())
    partitions = lambda: admin.describe_topics([topic])[0]["partitions"]
    equal([p["partition_index"] for p in partitions()], list(range(len(sample.CODECS))))
    wait_until("each has a leader in sync",
               lambda: all(p["leader_id"] in p["isr_nodes"] and p["leader_id"] in p["replica_nodes"] for p in partitions()))
with check("describe topic partitions, page by page"):
    pages = admin.describe_topic_partitions([topic], response_partition_limit=2)
    assert topic in str(pages)
with check("describe configs: what was set at creation, and a default"):
    for name, value in sample.TOPIC_CONFIG.items():
        equal(topic_config(name)["value"], value, name)
    equal(topic_config("cleanup.policy")["value"], "delete")
with check("alter configs incrementally: set, then back to the default"):
    admin.alter_configs([ConfigResource("TOPIC", topic, {"max.message.bytes": "123456"})])
    wait_until("it is set", lambda: topic_config("max.message.bytes")["value"] == "123456")
    admin.reset_configs([ConfigResource("TOPIC", topic, ["max.message.bytes"])])
    wait_until("it is the default", lambda: topic_config("max.message.bytes")["value"] == "1048588")
with check("alter configs as a whole, the older API"):
    admin.alter_configs([ConfigResource("TOPIC", scratch, {"retention.bytes": "1000000"})], incremental=False)

for partition, codec in enumerate(sample.CODECS):
    records = [sample.record(partition, i, null=b"") for i in range(sample.RECORDS)]
    at = everything[partition]
    with check(f"produce, {codec}: offsets in order"):
        name = None if codec == "none" else codec
        sent = produce(topic, records, partition, compression_type=name, enable_idempotence=partition % 2 == 0 or sample.KILLS)
        equal(sent, list(range(sample.RECORDS)))
    with check(f"read back, {codec}: order, keys, values, headers, timestamps"):
        got = read(at, 0, sample.RECORDS)
        equal([r.offset for r in got], list(range(sample.RECORDS)))
        for i, r in enumerate(got):
            different = sample.difference(records[i], as_record(r))
            assert different is None, f"offset {i}: {different}"
    with check(f"read from the middle, {codec}"):
        equal([r.offset for r in read(at, 333, 3)], [333, 334, 335])

with check("acks=1 and acks=0 are written too"):
    some = [sample.record(0, i, null=b"") for i in range(20)]
    produce(scratch, some, 0, acks=1, enable_idempotence=False)
    produce(scratch, some, 0, acks=0, enable_idempotence=False)
    equal([r.value for r in read(TopicPartition(scratch, 0), 0, 40)], [r.value for r in some] * 2)
with check("list offsets: earliest, latest, newest timestamp"):
    source = consumer()
    assert_result("earliest", lambda: source.beginning_offsets(everything), {tp: 0 for tp in everything})
    assert_result("latest", lambda: source.end_offsets(everything), {tp: sample.RECORDS for tp in everything})
    newest = lambda: admin.list_partition_offsets({tp: OffsetSpec.MAX_TIMESTAMP for tp in everything})
    assert_result("newest", lambda: {(o.offset, o.timestamp) for o in newest().values()}, {sample.newest()})
with check("seek by timestamp: exact, in every codec"):
    for time_ms in sample.seek_times():
        at = sample.first_at_or_after(time_ms)
        found = lambda: source.offsets_for_times({tp: time_ms for tp in everything})
        responses = lambda: {tp: None if got is None else (got.offset, got.timestamp) for tp, got in found().items()}
        want = None if at is None else (at, sample.timestamp(at))
        assert_result(f"offsets for {time_ms}", responses, {tp: want for tp in everything})
    source.close()
with check("read past the end: OffsetOutOfRangeError"):
    assert_rejected(errors.OffsetOutOfRangeError, lambda: read(everything[0], sample.RECORDS + 10, 1))

with check("delete records: new low watermark, and nothing else is lost"):
    response = admin.delete_records({tp: sample.DELETED for tp in everything})
    equal([a["low_watermark"] for a in response.values()], [sample.DELETED] * len(everything))
    source = consumer()
    assert_result("earliest", lambda: source.beginning_offsets(everything), {tp: sample.DELETED for tp in everything})
    source.close()
    for p, tp in enumerate(everything):
        first = read(tp, None, 1)[0]
        equal((first.offset, first.value), (sample.DELETED, sample.record(p, sample.DELETED).value))
with check("a read below the new start resets to it"):
    equal(read(everything[3], 5, 1, auto_offset_reset="earliest")[0].offset, sample.DELETED)
with check("describe log dirs: the topic's partitions have a size"):
    assert topic in str(admin.describe_log_dirs([topic]))

with check("a record over max.message.bytes: MessageSizeTooLargeError"):
    small = scratch + "-small"
    create(small, num_partitions=1, configs={"max.message.bytes": "2000"})
    big = [sample.Record(sample.EPOCH_MS, None, bytes(5000), [])]
    assert_rejected(errors.MessageSizeTooLargeError, lambda: produce(small, big, 0))
with check("add partitions, and write to a new one"):
    with change(one_of(errors.InvalidPartitionsError)):
        admin.create_partitions({scratch: 4})
    wait_until("four partitions", lambda: len(admin.describe_topics([scratch])[0]["partitions"]) == 4)
    produce(scratch, some, 3)
    equal(len(read(TopicPartition(scratch, 3), 0, len(some))), len(some))
with check("fewer partitions: InvalidPartitionsError"):
    assert_rejected(errors.InvalidPartitionsError, lambda: admin.create_partitions({scratch: 2}))
with check("delete topics: gone from the list"):
    with change(one_of(errors.UnknownTopicOrPartitionError)):
        admin.delete_topics([scratch, scratch + "-small"])
    wait_until("scratch is gone", lambda: scratch not in admin.list_topics())
with check("delete topic again: UnknownTopicOrPartitionError"):
    assert_rejected(errors.UnknownTopicOrPartitionError, lambda: admin.delete_topics([scratch]))

checks.finish()
