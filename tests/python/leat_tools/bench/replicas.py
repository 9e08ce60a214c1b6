"""Measures three nodes under load, and the floor: three processes that only write, sync and forward
the same bytes."""

import argparse
import os
import statistics
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from . import maintenance
from .clusters import BOUNDED, SYNCED, KafkaCluster, LeatCluster, cpu, create, leat, running
from .floor import Floor
from .machine import reset_peak
from .rdkafka import RdKafka

RATES = (2000, 10_000, 30_000)
PARTITIONS = 6
Cluster = LeatCluster | KafkaCluster
Figures = dict[str, float]


def produce(client: str, cluster: Cluster, records: int) -> float:
    """Returns the throughput of 1 KiB records in MB/s."""
    if client == "librdkafka":
        return RdKafka(cpu=None).produce(cluster, "load", records, 1024)["mb_per_s"]
    result = leat("bench", "produce", "load", "-b", cluster.bootstrap, "--size", 1024, "--json", "-X", "linger.ms=5", "-X",
                  "batch.size=1000000", "--records", records).json()
    return records * 1024 / 1e6 / result["seconds"]


def load(client: str, cluster: Cluster, records: int) -> Figures:
    """Measures the cost of a load on all nodes, after a half-size load has warmed up memory and the
    JVM."""
    gigabytes = records * 1024 / 1e9
    produce(client, cluster, records // 2)
    for server in cluster.servers.values():
        reset_peak(server.pid)
    started, syncs = cpu(cluster), cluster.syncs()
    found = {"MB/s": produce(client, cluster, records), "CPU s/GB": (cpu(cluster) - started) / gigabytes}
    if ended := cluster.syncs():
        found["syncs a GB and node"] = (ended - syncs) / gigabytes
    found["peak RSS, MiB a node"] = statistics.mean(server.usage().peak_mib for server in cluster.servers.values())
    return found


def measure(kind: type[Cluster], settings: dict[str, object], sizes: argparse.Namespace) -> Figures:
    """Measures idle nodes, throughput with both clients, and latency at steady rates."""
    found = {}
    with running(kind, {**settings, **BOUNDED}, sizes.dir) as cluster:
        time.sleep(5)
        started = cpu(cluster)
        time.sleep(5)
        found["idle CPU, % of a core a node"] = (cpu(cluster) - started) / 5 / len(cluster.servers) * 100
        found["idle RSS, MiB a node"] = statistics.mean(server.usage().rss_mib for server in cluster.servers.values())
        create(cluster, "load", PARTITIONS)
        for client in ("crate", "librdkafka"):
            found |= {f"{name} ({client})": figure for name, figure in load(client, cluster, sizes.records).items()}
        os.sync()
        for rate in RATES:
            latency, _ = maintenance.Load(cluster, "load", seconds=8, rate=rate).end()
            for at in ("p50", "p99", "p99.9"):
                found[f"{at} at {rate}/s, ms"] = latency[at]
    return found


def synced(kind: Callable[..., Cluster], records: int) -> Figures:
    """Measures a load from the client crate on nodes that sync before every response."""
    with running(kind, {**SYNCED, **BOUNDED}) as cluster:
        create(cluster, "load", PARTITIONS)
        return load("crate", cluster, records)


def floor(records: int, syncs: float, directory: str | None = None) -> float:
    """Returns the minimum CPU seconds per GB for three nodes: the same bytes, files and syncs,
    without a protocol. Uses the second run, because the brokers are warm too."""
    every = int(1e9 / max(syncs, 1e-3))
    with tempfile.TemporaryDirectory(prefix="three-", dir=directory) as data:
        runs = [Floor(Path(data)).replicate(records * 1024, PARTITIONS, BOUNDED["log.segment.bytes"], every) for _ in range(2)]
    return runs[-1]
