"""The CPU time of copying a backlog from Apache Kafka to Leat: with `leat mirror`, and with MirrorMaker 2."""

import json
import shutil
from contextlib import ExitStack
from functools import partial

from ...compat.systems import jars
from ...java import kafka_classpath
from ...leat import CommandError, run_leat
from ...process import Server
from ...wait import wait_until
from ..kafka import JVM, KafkaPeer
from ..leat_peer import LeatPeer
from ..section import Section
from .partitions import jit_cpu

TOPIC, PARTITIONS, RECORD_BYTES = "copied", 8, 1024
# The measurement starts and ends once so much has arrived.
SHARES = 0.25, 0.9
MIRROR_MAKER = f"""
clusters = kafka, leat
kafka->leat.enabled = true
kafka->leat.topics = {TOPIC}
replication.policy.class = org.apache.kafka.connect.mirror.IdentityReplicationPolicy
sync.topic.acls.enabled = false
""" + "".join(f"{topic}replication.factor = 1\n" for topic in (
    "", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.", "config.storage.", "offset.storage.", "status.storage."))


def record_count(bootstrap: str) -> int:
    topic = json.loads(run_leat("topic", "describe", TOPIC, "--json", "-b", bootstrap).stdout)
    return sum(partition["latest"] or 0 for partition in topic["partitions"])


def one_round(section: Section, source: KafkaPeer, name: str) -> dict[str, float]:
    target, total = LeatPeer(section.directory, binary=section.binary, cpu=None), record_count(source.bootstrap)
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, target.root, ignore_errors=True)
        servers = [source.server, stack.enter_context(target.start(settings={"log.flush.interval.messages": 1, "leat.connector.allowed.hosts": "127.0.0.1"}))]
        if name == "leat":
            run_leat("mirror", "create", "m", "--source", source.bootstrap, "--topics", TOPIC, "-b", target.bootstrap)
        else:
            properties = section.directory / "mirror.properties"
            properties.write_text(f"{MIRROR_MAKER}kafka.bootstrap.servers = {source.bootstrap}\nleat.bootstrap.servers = {target.bootstrap}\n")
            classpath = f"{kafka_classpath()}:{jars('mirror-maker')}/mirror-maker/*"
            servers.append(Server(["java", *JVM, "-cp", classpath, "org.apache.kafka.connect.mirror.MirrorMaker", properties], section.directory / "mirror.out"))
            stack.callback(servers[-1].stop, kill=True)

        def sample(share: float) -> tuple[int, float] | None:
            count = record_count(target.bootstrap)
            return (count, sum(server.usage().cpu for server in servers) - jit_cpu(servers)) if count >= share * total else None

        first, last = (wait_until("the records arrive", partial(sample, share), 600, retry_on=CommandError, interval_s=0.2) for share in SHARES)
        wait_until("all records arrive", lambda: record_count(target.bootstrap) == total)
        if last[0] == first[0]:
            return {}
        return {"cpu_s_per_gb": (last[1] - first[1]) / ((last[0] - first[0]) * RECORD_BYTES / 1e9)}


def measure(section: Section) -> None:
    source = KafkaPeer(section.directory, cpu=None)
    section.versions["kafka"] = KafkaPeer.version
    server = source.start()
    try:
        create = partial(run_leat, "topic", "create", TOPIC, "--partitions", PARTITIONS, "-b", source.bootstrap)
        wait_until("Kafka creates the topic", create, retry_on=CommandError)
        run_leat("bench", "produce", TOPIC, "--records", 2 * section.sizes.load_records, "--size", RECORD_BYTES, "-b", source.bootstrap)
        for _ in range(section.sizes.rounds):
            for name in "leat", "kafka":
                with section.attempt(name):
                    section.record("a backlog", name, one_round(section, source, name))
    finally:
        server.stop(kill=True)
