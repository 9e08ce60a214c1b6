"""Tests faust-streaming with an agent and a tumbling table, whose contents are read from its
changelog. Workers are separate processes so that they can be killed."""

import asyncio
import json
import logging
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.errors import GroupCoordinatorNotAvailableError, KafkaConnectionError, NodeNotReadyError
from checks import Checks, equal
from leat_tools.wait import wait_until
from sample import EPOCH_MS, KILLS, REPLICAS

WAIT = 60
PARTITIONS = 3
WINDOW_S = 60
WORDS = ["leat", "mill", "wheel", "water", "stone"]
logging.getLogger("aiokafka").setLevel(logging.CRITICAL)
checks = Checks("faust")
check, name = checks.check, checks.topic
directory = Path(tempfile.mkdtemp(prefix="faust"))
changelog = f"{name}-counts-changelog"
expected, found = Counter(), {}  # by word and window start
written, workers = 0, []
loop = asyncio.new_event_loop()
asyncio.set_event_loop(loop)


def run(awaitable):
    return loop.run_until_complete(asyncio.wait_for(awaitable, WAIT))


def start(worker):
    environment = {**os.environ, "FAUST_NAME": name, "BOOTSTRAP": checks.bootstrap, "FAUST_DATADIR": str(directory / worker)}
    command = [sys.executable, "-B", Path(__file__).with_name("faust_app.py"), "worker", "--without-web", "-l", "info"]
    if KILLS:
        # Faust fails to start if a broker dies during startup. A service manager would restart it.
        command = ["sh", "-c", 'until "$@"; do sleep 1; done', "sh", *command]
    with open(directory / f"{worker}.log", "w") as log:
        workers.append(subprocess.Popen(command, env=environment, stdout=log, stderr=log, start_new_session=True))
    return workers[-1]


def kill(worker, by=signal.SIGKILL):
    """Kills the worker and its children."""
    with suppress(ProcessLookupError):
        os.killpg(worker.pid, by)
    worker.wait(WAIT)


@asynccontextmanager
async def started(client):
    await client.start()
    try:
        yield client
    finally:
        # `stop` propagates its own cancellation of a task that was waiting for a broker.
        with suppress(asyncio.CancelledError):
            await (client.close if isinstance(client, AIOKafkaAdminClient) else client.stop)()


def admin():
    return started(AIOKafkaAdminClient(bootstrap_servers=checks.bootstrap))


def call_with_retry(what, *about):
    """Retries after a lost broker, which aiokafka's admin client leaves to the application."""
    transient = (GroupCoordinatorNotAvailableError, KafkaConnectionError, NodeNotReadyError)
    return wait_until("a broker responds", lambda: [run(what(*about))], retry_on=transient)[0]


async def write(count):
    """Writes one word per second of event time, so that each window has 60."""
    global written
    async with started(AIOKafkaProducer(bootstrap_servers=checks.bootstrap, enable_idempotence=True)) as producer:
        sent = []
        for i in range(written, written + count):
            word = WORDS[i % (1 + i % len(WORDS))]
            time_ms = EPOCH_MS + 1000 * i
            expected[word, time_ms // 1000 // WINDOW_S * WINDOW_S] += 1
            # A word always goes to the same partition, or it would be counted in several tables.
            sent.append(await producer.send(f"{name}-words", b"1", word.encode(), WORDS.index(word) % PARTITIONS, time_ms))
        await asyncio.gather(*sent)
    written += count


async def read():
    """Returns the current value of each key."""
    async with started(AIOKafkaConsumer(bootstrap_servers=checks.bootstrap, auto_offset_reset="earliest")) as consumer:
        partitions = [TopicPartition(changelog, p) for p in range(PARTITIONS)]
        consumer.assign(partitions)
        ends = await consumer.end_offsets(partitions)
        await consumer.seek_to_beginning(*partitions)
        while any([await consumer.position(tp) < ends[tp] for tp in partitions]):
            for records in (await consumer.getmany(timeout_ms=200)).values():
                for r in records:
                    word, (begin, _) = json.loads(r.key)
                    found[word, int(begin)] = r.value and int(r.value)


async def made():
    """Whether the changelog exists. A consumer that requested it too early would auto-create it."""
    async with admin() as admin_client:
        return changelog in await admin_client.list_topics()


async def committed():
    """Returns the group's committed offset for each input partition."""
    async with admin() as admin_client:
        offsets = await admin_client.list_consumer_group_offsets(name)
    return {tp.partition: at.offset for tp, at in offsets.items() if tp.topic == f"{name}-words" and at.offset > 0}


async def members():
    """Returns the number of members if the group is stable, else 0."""
    async with admin() as admin_client:
        (response,) = await admin_client.describe_consumer_groups([name])
    _, _, state, _, _, found = response.groups[0][:6]
    return len(found) if state == "Stable" else 0


def counted(missing_max=0, exactly=False):
    """Waits until everything is committed and at most `missing_max` events are uncounted.

    Faust treats a commit that a rebalance rejected as successful, and commits again only after new
    input, so this writes more occasionally. After skipping two consecutive events, Faust never
    commits that partition again (`Consumer._new_offset`), so eventually this stops requiring all
    partitions, unless the counts must be exact."""
    started_at = time.monotonic()
    deadline, nudge = started_at + WAIT, started_at + WAIT / 4
    while True:
        call_with_retry(read)
        different = {k: (found.get(k), n) for k, n in expected.items() if found.get(k) != n}
        missing = sum(max(0, n - (count or 0)) for count, n in different.values())
        offsets = call_with_retry(committed)
        ends = Counter()
        for (word, _), n in expected.items():
            ends[WORDS.index(word) % PARTITIONS] += n
        behind = [p for p in ends if offsets.get(p) != ends[p]]
        through = not behind
        stuck = not exactly and time.monotonic() > started_at + WAIT / 2 and len(behind) < PARTITIONS
        if (through or stuck) and missing <= missing_max and not (exactly and different):
            break
        assert time.monotonic() < deadline, (
            f"not within {WAIT} s: {missing} missing, committed: {offsets} of {dict(ends)}; (found, expected) of {len(different)}: {different}")
        if not through and time.monotonic() > nudge:
            nudge += WAIT / 4
            run(write(20))
        time.sleep(0.2)


async def topics():
    async with admin() as admin_client:
        await admin_client.create_topics([NewTopic(f"{name}-words", PARTITIONS, REPLICAS, topic_configs={"retention.ms": "-1"})])


async def config(topic, key):
    async with admin() as admin_client:
        (response,) = await admin_client.describe_configs([ConfigResource(ConfigResourceType.TOPIC, topic)])
    return {c[0]: c[1] for c in response.resources[0][4]}[key]


try:
    with check("an agent counts by word and minute: the table's changelog has the totals"):
        call_with_retry(topics)
        one = start("one")
        run(write(300))
        wait_until("the changelog is created", lambda: call_with_retry(made))
        counted(exactly=True)
    with check("the changelog is compacted, and its old windows are deleted"):
        equal(set(call_with_retry(config, changelog, "cleanup.policy").split(",")), {"compact", "delete"})
    # From here on Faust guarantees less than at-least-once, also on Apache Kafka (../README.md).
    # It counts some events twice when partitions move. If it is assigned a partition with a
    # backlog, it may skip the event at the committed offset, although the fetched batch contains
    # it.
    with check("a second worker shares the work, and the first is killed: at most one event per partition is lost"):
        two = start("two")
        wait_until("two members", lambda: call_with_retry(members) == 2)
        run(write(200))
        counted(PARTITIONS)
        kill(one)
        run(write(200))
        counted(2 * PARTITIONS)
    with check("the other is killed too: a new one restores its table from the changelog and continues"):
        kill(two)
        run(write(200))
        three = start("three")
        counted(3 * PARTITIONS)
    # Faust waits only 0.1 s for its changelog writes before it commits, so a worker killed under
    # load may lose committed changes. This checks only that the next worker reaches the end.
    with check("killed right after more was written: the next one reads to the end"):
        run(write(2000))
        kill(three)
        four = start("four")
        counted(written)
        kill(four, signal.SIGTERM)
finally:
    for worker in workers:
        kill(worker)
    if not checks.failed:
        shutil.rmtree(directory)
    else:
        print(f"the workers' logs are in {directory}")
checks.finish()
