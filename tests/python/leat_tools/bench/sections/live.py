"""The CPU time of a window over a steady load on three brokers: in Leat, and in Kafka with Kafka Streams."""

import json
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from ...java import compile_classes, kafka_classpath
from ...leat import run_leat
from ...process import Server
from ...wait import wait_until
from ...workspace import ROOT
from ..clusters import KafkaCluster, LeatCluster, create, running
from ..kafka import JVM, VERSION, KafkaPeer
from ..machine import cache_dir
from ..section import Peer, Section
from .log import in_turn
from .partitions import KAFKA_WARM_UP_FACTOR, Brokers, jit_cpu
from .windows import sql

PARTITIONS = 32
# As in LiveWindow.java.
USERS, WINDOW_S = 1000, 10
STATEMENTS = f"""
    CREATE STREAM events (userid STRING KEY, id BIGINT, pageid STRING, amount DOUBLE, referrer STRING)
        WITH (kafka_topic='events', key_format='KAFKA', value_format='JSON');
    CREATE TABLE sums WITH (key_format='JSON') AS SELECT userid, COUNT(*) AS n, SUM(amount) AS total FROM events
        WINDOW TUMBLING (SIZE {WINDOW_S} SECONDS, GRACE PERIOD 1 SECOND) GROUP BY userid EMIT FINAL;"""


@contextmanager
def java(cluster: Brokers, command: str, argument: object) -> Iterator[Server]:
    classpath = compile_classes(cache_dir() / "live-window", [ROOT / "bench/live/LiveWindow.java"], kafka_classpath(), VERSION)
    words = ["java", *JVM, "-cp", classpath, "LiveWindow", command, cluster.bootstrap, argument]
    server = Server(words, cluster.directory / f"{command}.out", own_session=True)
    try:
        yield server
    finally:
        server.stop(kill=True)


def counts(cluster: Brokers) -> list[int]:
    """The number of rows in each result."""
    lines = run_leat("consume", "sums", "--from", "earliest", "-e", "-X", "isolation.level=read_committed", "-b", cluster.bootstrap).stdout.splitlines()
    return [json.loads(line)["n"] for line in lines if line.startswith("{")]


def one_round(section: Section, peer: Peer) -> dict[str, float]:
    sizes, is_kafka = section.sizes, isinstance(peer, KafkaPeer)
    kind: Callable[..., Brokers] = KafkaCluster if isinstance(peer, KafkaPeer) else partial(LeatCluster, binary=peer.binary)
    with running(kind, {}) as cluster, ExitStack() as programs:
        create(cluster, "events", PARTITIONS)
        servers = list(cluster.servers.values())
        if isinstance(cluster, LeatCluster):
            sql(cluster.servers[1], STATEMENTS)
        else:
            create(cluster, "sums", PARTITIONS)
            servers.append(programs.enter_context(java(cluster, "streams", cluster.directory / "state")))
        programs.enter_context(java(cluster, "load", sizes.live_rate))
        started = time.monotonic()

        def cpu_s() -> float:
            return sum(server.usage().cpu for server in servers) - jit_cpu(servers)

        def has_kept_up() -> bool:
            """The latest window is open, and the one before may be within its grace period."""
            return len(counts(cluster)) >= USERS * max(1, int(time.monotonic() - started) // WINDOW_S - 2)

        time.sleep(sizes.keyed_warm_up_s * (KAFKA_WARM_UP_FACTOR if is_kafka else 1))
        wait_until("the windows keep up with the load", has_kept_up, 120, interval_s=2)
        before = cpu_s()
        time.sleep(sizes.live_s)
        seconds = cpu_s() - before
        if not has_kept_up():
            raise RuntimeError("the windows have fallen behind the load")
        if wrong := set(counts(cluster)) - {sizes.live_rate * WINDOW_S // USERS}:
            raise RuntimeError(f"some windows have {sorted(wrong)[:10]} rows")
        return {"cpu_us_per_row": seconds / sizes.live_s / sizes.live_rate * 1e6}


def measure(section: Section) -> None:
    peers = section.peers()
    for turn in range(section.sizes.rounds):
        for name, peer in in_turn(peers, turn):
            with section.attempt(name):
                section.record("a live window", name, one_round(section, peer))
