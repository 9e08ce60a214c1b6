"""Measures the CPU time of three nodes that sync before every response."""

from collections.abc import Callable
from functools import partial

from ..clusters import BOUNDED, SYNCED, KafkaCluster, LeatCluster, cpu, create, leat, running
from ..kafka import KafkaPeer
from ..machine import memory_held
from ..section import Section
from ..steal import Figures
from .log import in_turn

PARTITIONS = 6


def synced(kind: Callable[..., LeatCluster | KafkaCluster], records: int) -> Figures:
    with running(kind, {**SYNCED, **BOUNDED}) as cluster:
        create(cluster, "load", PARTITIONS)
        produce = ["bench", "produce", "load", "-b", cluster.bootstrap, "--size", 1024, "-X", "linger.ms=5", "-X", "batch.size=1000000"]
        # Warms up memory and the JVM.
        leat(*produce, "--records", records // 2)
        before = cpu(cluster)
        leat(*produce, "--records", records)
        return {"CPU s/GB": (cpu(cluster) - before) / (records * 1024 / 1e9)}


def measure(section: Section) -> None:
    peers, records = section.peers(), section.sizes.replicated_records
    with memory_held():
        for turn in range(section.sizes.rounds):
            for name, peer in in_turn(peers, turn):
                with section.attempt(f"three replicas of {name}"):
                    if not isinstance(peer, KafkaPeer):
                        section.record(name, "replicas", synced(partial(LeatCluster, binary=peer.binary), records))
                    elif turn == section.sizes.rounds - 1:
                        section.record(name, "replicas", synced(KafkaCluster, 2 * records))
