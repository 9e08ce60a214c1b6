"""Tests confluent-kafka (librdkafka): admin client, producer with and without idempotence, and
consumer with assigned partitions."""

import time
from concurrent.futures import Future

import login
import sample
from checks import Checks, RetryingClient, change, equal
from confluent_kafka import (OFFSET_BEGINNING, OFFSET_END, TIMESTAMP_CREATE_TIME, TIMESTAMP_LOG_APPEND_TIME, Consumer,
                             KafkaError, KafkaException, Producer, TopicCollection, TopicPartition)
from confluent_kafka.admin import (AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic,
                                   OffsetSpec, ResourceType)
from leat_tools.wait import wait_until

WAIT = 20
checks = Checks("confluent-kafka")
check, topic = checks.check, checks.topic
scratch = topic + "-scratch"

TRANSIENT = {KafkaError.NOT_LEADER_FOR_PARTITION, KafkaError.LEADER_NOT_AVAILABLE, KafkaError.OFFSET_NOT_AVAILABLE, KafkaError._TRANSPORT,
           KafkaError._UNKNOWN_PARTITION, KafkaError._DESTROY_BROKER}


def coded(*codes):
    return lambda error: isinstance(error, KafkaException) and error.args[0].code() in codes


def await_result(outcome):
    """Awaits the per-resource results of an admin call, or the result of any other call."""
    if isinstance(outcome, dict):
        return {resource: await_result(one) for resource, one in outcome.items()}
    return outcome.result(WAIT) if isinstance(outcome, Future) else outcome


def only(responses):
    """Returns the result of a call for one resource."""
    (one,) = responses.values()
    return one


admin = RetryingClient(lambda: AdminClient({"bootstrap.servers": checks.bootstrap, **login.LIBRDKAFKA}), coded(*TRANSIENT), await_result)


def code_of(call):
    try:
        call()
    except KafkaException as error:
        return error.args[0].code()
    return KafkaError.NO_ERROR


def create(name, count, config=None):
    with change(coded(KafkaError.TOPIC_ALREADY_EXISTS)):
        admin.create_topics([NewTopic(name, count, config=config or {})])
    wait_until(f"{name} is listed", lambda: name in admin.list_topics(timeout=WAIT).topics)


def produce(to, records, partition, **settings):
    """Sends in chunks of CHUNK, waits for each, and returns (offset, timestamp type) in send
    order."""
    delivered = []

    def report(error, message):
        delivered.append(error.name() if error else (message.offset(), message.timestamp()[0]))

    producer = Producer({"bootstrap.servers": checks.bootstrap, **login.LIBRDKAFKA, "linger.ms": 50, "delivery.timeout.ms": WAIT * 1000, **settings})
    for i, r in enumerate(records):
        producer.produce(to, r.value, r.key, partition, timestamp=r.timestamp, headers=r.headers, on_delivery=report)
        if i % sample.CHUNK == sample.CHUNK - 1:
            producer.flush(WAIT)
    equal(producer.flush(WAIT), 0, "what is left in the producer's queue")
    return delivered


def consumer(**settings):
    return Consumer({"bootstrap.servers": checks.bootstrap, **login.LIBRDKAFKA, "group.id": "unused", "enable.auto.commit": False,
                     "enable.auto.offset.store": False, "auto.offset.reset": "error", "check.crcs": True, **settings})


offsets = RetryingClient(consumer, coded(*TRANSIENT))


def read(from_topic, partition, offset, count, **settings):
    """Reads `count` messages from `offset`, and fails if fewer arrive in time."""
    source, messages, deadline = consumer(**settings), [], time.monotonic() + WAIT
    source.assign([TopicPartition(from_topic, partition, offset)])
    while len(messages) < count:
        assert time.monotonic() < deadline, f"{len(messages)} of {count} records in {WAIT} s"
        for message in source.consume(count - len(messages), 0.5):
            if message.error():
                raise KafkaException(message.error())
            messages.append(message)
    source.close()
    return messages


def as_record(message):
    return sample.Record(message.timestamp()[1], message.key(), message.value(), message.headers() or [])


def list_offsets(spec, partitions):
    found = admin.list_offsets({TopicPartition(topic, p): spec for p in partitions})
    return [one.offset for _, one in sorted(found.items(), key=lambda kv: kv[0].partition)]


def delete_records(before, partitions):
    return [one.low_watermark for one in admin.delete_records([TopicPartition(topic, p, before) for p in partitions]).values()]


with check("describe cluster: an id, a controller among the nodes"):
    cluster = admin.describe_cluster()
    assert cluster.cluster_id and cluster.nodes
    assert cluster.controller.id in [n.id for n in cluster.nodes]

with check("create topic, with settings"):
    create(topic, len(sample.CODECS), sample.TOPIC_CONFIG)
with check("create topic again: TOPIC_ALREADY_EXISTS"):
    equal(code_of(lambda: only(admin.create_topics([NewTopic(topic, 1)]))), KafkaError.TOPIC_ALREADY_EXISTS)
with check("create topic, validate only: it is not created"):
    only(admin.create_topics([NewTopic(topic + "-no", 1)], validate_only=True))
    assert topic + "-no" not in admin.list_topics(timeout=WAIT).topics
with check("create topic, bad name: TOPIC_EXCEPTION"):
    equal(code_of(lambda: only(admin.create_topics([NewTopic(topic + "/b", 1)]))), KafkaError.TOPIC_EXCEPTION)
with check("create topic, unknown setting: INVALID_CONFIG"):
    bad = NewTopic(topic + "-no", 1, config={"no.such.setting": "1"})
    equal(code_of(lambda: only(admin.create_topics([bad]))), KafkaError.INVALID_CONFIG)

with check("list topics: partitions, leaders, replicas, in-sync replicas"):
    partitions = lambda: admin.list_topics(topic, timeout=WAIT).topics[topic].partitions
    equal(sorted(partitions()), list(range(len(sample.CODECS))))
    wait_until("each has a leader in sync", lambda: all(p.leader in p.replicas and p.leader in p.isrs for p in partitions().values()))
with check("describe topic: id, not internal"):
    described = only(admin.describe_topics(TopicCollection([topic])))
    equal((described.name, described.is_internal, len(described.partitions)), (topic, False, len(sample.CODECS)))
    assert str(described.topic_id) != "AAAAAAAAAAAAAAAAAAAAAA"

resource = ConfigResource(ResourceType.TOPIC, topic)
with check("describe configs: what was set at creation, and a default"):
    configs = only(admin.describe_configs([resource]))
    for name, value in sample.TOPIC_CONFIG.items():
        equal((configs[name].value, configs[name].is_default), (value, False), name)
    equal((configs["cleanup.policy"].value, configs["cleanup.policy"].is_default), ("delete", True))
with check("alter configs incrementally: set, then back to the default"):
    for op, value in [(AlterConfigOpType.SET, "123456"), (AlterConfigOpType.DELETE, "1048588")]:
        entry = ConfigEntry("max.message.bytes", "123456", incremental_operation=op)
        only(admin.incremental_alter_configs([ConfigResource(ResourceType.TOPIC, topic, incremental_configs=[entry])]))
        wait_until(f"max.message.bytes is {value}",
                   lambda: only(admin.describe_configs([resource]))["max.message.bytes"].value == value)
with check("alter configs, bad value: INVALID_CONFIG"):
    entry = ConfigEntry("retention.ms", "soon", incremental_operation=AlterConfigOpType.SET)
    wrong = ConfigResource(ResourceType.TOPIC, topic, incremental_configs=[entry])
    equal(code_of(lambda: only(admin.incremental_alter_configs([wrong]))), KafkaError.INVALID_CONFIG)

for partition, codec in enumerate(sample.CODECS):
    records = [sample.record(partition, i) for i in range(sample.RECORDS)]
    idempotent = partition % 2 == 0 or sample.KILLS
    with check(f"produce, {codec}, {'idempotent' if idempotent else 'acks=all'}: offsets in order"):
        sent = produce(topic, records, partition, **{"compression.type": codec, "enable.idempotence": idempotent})
        equal(sent, [(i, TIMESTAMP_CREATE_TIME) for i in range(sample.RECORDS)])
    with check(f"read back, {codec}: order, keys, values, headers, timestamps"):
        messages = read(topic, partition, 0, sample.RECORDS)
        equal([m.offset() for m in messages], list(range(sample.RECORDS)))
        for i, message in enumerate(messages):
            different = sample.difference(records[i], as_record(message))
            assert different is None, f"offset {i}: {different}"
    with check(f"read from the middle, {codec}"):
        equal([m.offset() for m in read(topic, partition, 333, 3)], [333, 334, 335])

with check("acks=1 and acks=0 are written too"):
    create(scratch, 2, {"message.timestamp.type": "LogAppendTime"})
    some = [sample.record(0, i) for i in range(20)]
    before = int(time.time() * 1000)
    produce(scratch, some, 0, acks=1)
    produce(scratch, some, 0, acks=0)
    late = read(scratch, 0, 0, 40)
    equal([m.value() for m in late], [r.value for r in some] * 2)
with check("LogAppendTime: type and times are the broker's"):
    for message in late:
        equal(message.timestamp()[0], TIMESTAMP_LOG_APPEND_TIME)
        assert before - 1000 <= message.timestamp()[1] <= time.time() * 1000 + 1000

everything = range(len(sample.CODECS))
with check("list offsets: earliest, latest, newest timestamp"):
    equal(list_offsets(OffsetSpec.earliest(), everything), [0] * len(sample.CODECS))
    equal(list_offsets(OffsetSpec.latest(), everything), [sample.RECORDS] * len(sample.CODECS))
    equal(list_offsets(OffsetSpec.max_timestamp(), everything), [sample.newest()[0]] * len(sample.CODECS))
with check("watermarks"):
    equal(offsets.get_watermark_offsets(TopicPartition(topic, 0), WAIT), (0, sample.RECORDS))
with check("seek by timestamp: exact, in every codec"):
    for time_ms in sample.seek_times():
        want = sample.first_at_or_after(time_ms)
        requested = [TopicPartition(topic, p, time_ms) for p in everything]
        got = [tp.offset for tp in offsets.offsets_for_times(requested, WAIT)]
        equal(got, [OFFSET_END if want is None else want] * len(requested), f"offset for {time_ms}")
with check("read from a timestamp"):
    at = sample.first_at_or_after(sample.EPOCH_MS + 123_456)
    equal(read(topic, 4, at, 1)[0].timestamp()[1], sample.timestamp(at))
with check("read past the end: OFFSET_OUT_OF_RANGE, or a reset to latest"):
    equal(code_of(lambda: read(topic, 0, sample.RECORDS + 10, 1)), KafkaError._AUTO_OFFSET_RESET)
with check("end of partition is reported after the last record"):
    source = consumer(**{"enable.partition.eof": True})
    source.assign([TopicPartition(topic, 1, sample.RECORDS - 1)])
    tail = [source.poll(WAIT), source.poll(WAIT)]
    equal([tail[0].error(), tail[1].error().code()], [None, KafkaError._PARTITION_EOF])
    source.close()

with check("delete records: new low watermark, and nothing else is lost"):
    equal(delete_records(sample.DELETED, everything), [sample.DELETED] * len(sample.CODECS))
    equal(list_offsets(OffsetSpec.earliest(), everything), [sample.DELETED] * len(sample.CODECS))
    for p in everything:
        first = read(topic, p, OFFSET_BEGINNING, 1)[0]
        equal((first.offset(), first.value()), (sample.DELETED, sample.record(p, sample.DELETED).value))
with check("a read below the new start resets to it"):
    equal(read(topic, 3, 5, 1, **{"auto.offset.reset": "earliest"})[0].offset(), sample.DELETED)
with check("a timestamp below the new start finds the start"):
    below = [TopicPartition(topic, 2, sample.EPOCH_MS)]
    equal(offsets.offsets_for_times(below, WAIT)[0].offset, sample.DELETED)
with check("delete records past the end: OFFSET_OUT_OF_RANGE"):
    equal(code_of(lambda: delete_records(sample.RECORDS + 1, [0])), KafkaError.OFFSET_OUT_OF_RANGE)
with check("delete records to the high watermark: empty, and offsets continue from there"):
    equal(delete_records(OFFSET_END, [1]), [sample.RECORDS])
    equal(offsets.get_watermark_offsets(TopicPartition(topic, 1), WAIT), (sample.RECORDS, sample.RECORDS))
    produce(topic, [sample.record(1, 500)], 1)
    equal(read(topic, 1, OFFSET_BEGINNING, 1)[0].offset(), sample.RECORDS)

with check("a record over max.message.bytes: MSG_SIZE_TOO_LARGE"):
    create(scratch + "-small", 1, {"max.message.bytes": "2000"})
    big = sample.Record(sample.EPOCH_MS, None, bytes(5000), [])
    equal(produce(scratch + "-small", [big], 0), ["MSG_SIZE_TOO_LARGE"])
with check("transactions: what is aborted is not read, and offsets are committed with what is"):
    flow = scratch + "-flow"
    create(flow, 1)
    writer = Producer({"bootstrap.servers": checks.bootstrap, **login.LIBRDKAFKA, "transactional.id": flow})
    writer.init_transactions(WAIT)
    member = consumer(**{"group.id": flow})
    for number in range(4):
        writer.begin_transaction()
        writer.produce(flow, str(number), partition=0)
        writer.send_offsets_to_transaction([TopicPartition(flow, 0, number)], member.consumer_group_metadata(), WAIT)
        if number % 2:
            writer.flush(WAIT)
            writer.abort_transaction(WAIT)
        else:
            writer.commit_transaction(WAIT)
    equal([m.value() for m in read(flow, 0, 0, 2, **{"isolation.level": "read_committed"})], [b"0", b"2"])
    equal([m.value() for m in read(flow, 0, 0, 4, **{"isolation.level": "read_uncommitted"})], [b"0", b"1", b"2", b"3"])
    equal(member.committed([TopicPartition(flow, 0)], WAIT)[0].offset, 2, "the committed offset")
    member.close()
with check("add partitions, and write to a new one"):
    with change(coded(KafkaError.INVALID_PARTITIONS)):
        admin.create_partitions([NewPartitions(scratch, 4)])
    wait_until("four partitions", lambda: len(admin.list_topics(scratch, timeout=WAIT).topics[scratch].partitions) == 4)
    produce(scratch, some, 3)
    equal(len(read(scratch, 3, 0, len(some))), len(some))
with check("fewer partitions: INVALID_PARTITIONS"):
    equal(code_of(lambda: only(admin.create_partitions([NewPartitions(scratch, 2)]))), KafkaError.INVALID_PARTITIONS)
with check("delete topics: gone from the list"):
    for name in [scratch, scratch + "-small", scratch + "-flow"]:
        with change(coded(KafkaError.UNKNOWN_TOPIC_OR_PART)):
            admin.delete_topics([name])
    wait_until("scratch is gone", lambda: scratch not in admin.list_topics(timeout=WAIT).topics)
with check("delete topic again: UNKNOWN_TOPIC_OR_PART"):
    equal(code_of(lambda: only(admin.delete_topics([scratch]))), KafkaError.UNKNOWN_TOPIC_OR_PART)

checks.finish()
