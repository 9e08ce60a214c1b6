"""Compares the brokers as logs, in alternating rounds under the same load from `leat bench`."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

from ..disk import wait_until_quiet
from ..kafka import KafkaPeer
from ..machine import memory_held, prefault, run_client
from ..section import Peer, Section
from ..steal import Figures, with_steal
from ..wire import Connection, first_acknowledged

PARTITIONS = 8
FLAT = ("-X", "linger.ms=5", "-X", "batch.size=262144", "-X", "max.request.size=4194304")
SYNCED = {"flush.messages": "1"}
IDLE_S = 3
# Kafka starts and serves requests so much slower that the same counts would take minutes.
LEAT_STARTS, KAFKA_REQUESTS_DIVISOR, KAFKA_ROUNDS_DIVISOR = 15, 4, 2
TIMEOUT_S = 120


@contextmanager
def new_topic(peer: Peer, name: str, partitions: int = PARTITIONS, config: dict[str, str] | None = None) -> Iterator[str]:
    """Deletes the topic afterwards, so that the next one reuses its pages."""
    with Connection(peer.port) as connection:
        connection.create_topic(name, partitions, config)
    targets = [(name, partition) for partition in range(partitions)]
    first_acknowledged(peer.server, peer.port, targets, limit=time.monotonic() - peer.server.started + TIMEOUT_S)
    yield name
    with Connection(peer.port) as connection:
        connection.delete_topic(name)


def bench(section: Section, peer: Peer, *words: object) -> Any:
    return run_client([section.binary, "bench", *words, "-b", peer.bootstrap, "--json"], timeout=TIMEOUT_S).json()


def load(section: Section, peer: Peer, *words: object) -> Figures:
    if words[0] == "produce":
        prefault(1200 * section.sizes.load_records)
    before = peer.server.usage().cpu
    report = bench(section, peer, *words)
    cpu_s = peer.server.usage().cpu - before
    return {"cpu_s_per_gb": cpu_s / report["bytes"] * 1e9, "mb_per_s": report["mb_per_s"], "records_per_cpu_s": report["records"] / cpu_s}


def loads(section: Section, peer: Peer, turn: int) -> dict[str, Figures]:
    records, figures = section.sizes.load_records, {}
    with new_topic(peer, f"load-{turn}") as topic:
        figures["produce"] = load(section, peer, "produce", topic, "--records", records, "--size", 1024, *FLAT)
        figures["fetch"] = load(section, peer, "consume", topic, "--records", records)
    with new_topic(peer, f"synced-{turn}", config=SYNCED) as topic:
        figures["synced"] = load(section, peer, "produce", topic, "--records", records // 4, "--size", 1024, *FLAT)
    with new_topic(peer, f"requests-{turn}") as topic:
        requests = section.sizes.requests // (KAFKA_REQUESTS_DIVISOR if isinstance(peer, KafkaPeer) else 1)
        figures["requests"] = load(section, peer, "requests", topic, "--records", requests, "--size", 100)
    return figures


def latency(section: Section, peer: Peer, turn: int) -> Figures:
    def interval(topic: str, rate: int, seconds: int) -> Figures:
        found = bench(section, peer, "latency", topic, "--rate", rate, "--seconds", seconds)["latency"]
        return {name: found[name] for name in ("p50_us", "p99_us", "count")}

    with new_topic(peer, f"latency-{turn}", partitions=1) as topic:
        if turn == 0 and isinstance(peer, KafkaPeer):
            # The JVM recompiles the path for small records, on the core that serves them.
            interval(topic, 4000, section.sizes.latency_s)
        return with_steal(partial(interval, topic, 1000, section.sizes.latency_s // 2))


def in_turn(peers: dict[str, Peer], turn: int) -> list[tuple[str, Peer]]:
    """The two builds alternate, because a load reuses the pages that the previous one has freed. Kafka is
    last, because its JIT compiler keeps the core busy afterwards."""
    return sorted(peers.items(), key=lambda item: (item[0] == "kafka", item[0] == ("leat", "baseline")[turn % 2]))


def start(section: Section, peers: dict[str, Peer], running: ExitStack) -> dict[str, Peer]:
    """Measures starts on empty directories, and returns the brokers that were left running by the last."""
    started = {}
    for remaining in reversed(range(LEAT_STARTS)):
        for name, peer in in_turn(peers, remaining):
            if remaining and isinstance(peer, KafkaPeer):
                continue
            with section.attempt(f"start of {name}"):
                server = peer.start(f"data-{remaining}")
                running.callback(server.stop, kill=True)
                section.record(name, "start", {"ms": 1000 * first_acknowledged(server, peer.port, [("first", 0)])})
                if remaining:
                    server.stop(kill=True)
                    continue
                time.sleep(IDLE_S)
                usage = server.usage()
                section.record(name, "idle", {"rss_mib": usage.rss_mib, "anonymous_mib": usage.anonymous_mib})
                started[name] = peer
    return started


def measure(section: Section) -> None:
    with memory_held(), ExitStack() as running:
        started = start(section, section.peers(), running)
        # The rounds below zero warm up the JVM and the page cache.
        for turn in range(-2, section.sizes.load_rounds):
            for name, peer in in_turn(started, turn):
                if (turn < 0 or turn % KAFKA_ROUNDS_DIVISOR == 0) if isinstance(peer, KafkaPeer) else turn >= -1:
                    with section.attempt(f"loads on {name}"):
                        for what, figures in loads(section, peer, turn + 2).items():
                            section.record(name, what if turn >= 0 else f"warm_up_{what}", figures)
        # Writeback of the loads would delay the records.
        wait_until_quiet(section.directory)
        for turn in range(section.sizes.rounds):
            for name, peer in in_turn(started, turn):
                with section.attempt(f"latency of {name}"):
                    section.record(name, "latency", latency(section, peer, turn))
