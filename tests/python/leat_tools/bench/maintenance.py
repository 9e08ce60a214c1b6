"""Measures a cluster while idle, and the impact on clients when nodes die, restart, or return
empty."""

import json
import random
import shutil
import statistics
import subprocess
import sys
import time
from pathlib import Path

from ..process import pinned
from ..wait import wait_until
from ..workspace import release_dir
from .clusters import BOUNDED, SYNCED, LeatCluster, cpu, create, leat, partitions, running
from .machine import cache_dir, log_progress

STEADY = 2000  # 1 KiB records per second
# Reassigns a lost node's replicas quickly.
REPAIRED = {LeatCluster: {"leat.replica.repair.after.ms": 1000}}


class Load:
    """Produces at a steady rate with the client crate. Each record is sent on schedule, even during
    a stall."""

    def __init__(self, cluster, topic, seconds, rate=STEADY, size=1024):
        command = [release_dir() / "leat", "bench", "produce", topic, "-b", cluster.bootstrap, "--json", "--rate", rate, "--records",
                   rate * seconds, "--size", size, "-X", "linger.ms=0", "-X", "retry.backoff.ms=20"]
        self.process = subprocess.Popen(pinned(command, None), stdout=subprocess.PIPE, text=True)

    def end(self):
        """Returns latencies in milliseconds, and the number of failed records."""
        result = json.loads(self.process.communicate()[0].strip().splitlines()[-1])
        latency = {name.removesuffix("_us"): value / 1000 for name, value in result["latency"].items() if name.endswith("_us")}
        return latency, result["failed"]


class OtherLoad:
    """Produces 500 records per second with confluent-kafka and librdkafka's defaults."""

    def __init__(self, cluster, topic, seconds):
        command = [python(), Path(__file__).with_name("steady.py"), cluster.bootstrap, topic, 500, seconds]
        self.process = subprocess.Popen(pinned(command, None), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)

    def end(self):
        """Returns the highest latency in milliseconds, and the number of failed records."""
        worst, failed_count = self.process.communicate()[0].split()
        return float(worst), int(failed_count)


def python():
    """Returns an interpreter that has confluent-kafka."""
    environment = cache_dir() / "python"
    if not environment.exists():
        log_progress("installing confluent-kafka")
        subprocess.run([sys.executable, "-m", "venv", environment], check=True)
        subprocess.run([environment / "bin/pip", "install", "-q", "confluent-kafka"], check=True)
    return environment / "bin/python"


def spread(ms):
    return f"median {statistics.median(ms):.0f} ms, worst {max(ms):.0f} ms of {len(ms)}"


def failover(kind, sizes):
    """Measures the highest produce latency when the partition's leader is killed."""
    waits, others, failed_count = [], [], 0
    with running(kind, SYNCED, sizes.dir) as cluster:
        for turn in range(sizes.rounds):
            topic, seconds = f"killed-{turn}", 8 if kind is LeatCluster else 30
            create(cluster, topic, partitions=1)
            time.sleep(2)
            load, other = Load(cluster, topic, seconds, rate=500, size=100), OtherLoad(cluster, topic, seconds)
            # librdkafka refreshes metadata every second, so vary the phase of the kill.
            time.sleep(3 + random.random())
            leader = partitions(cluster, topic)[0]["leader"]
            cluster.servers[leader].stop(kill=True)
            (latency, failed), (worst, others_failed) = load.end(), other.end()
            waits.append(latency["max"])
            others.append(worst)
            failed_count += failed + others_failed
            cluster.launch(leader)
            time.sleep(3)
    log_progress(f"{kind.name}, kill -9 of a leader: this workspace's client {spread(waits)}; librdkafka {spread(others)}; {failed_count} records failed")


def restart(kind, sizes):
    """Restarts each node gracefully under load, and measures the highest produce latency while
    leadership moves away and back."""
    waits, p99, failed_count = [], [], 0
    with running(kind, SYNCED, sizes.dir) as cluster:
        create(cluster, "load", partitions=6)
        time.sleep(5)
        for _ in range(sizes.rounds):
            for node in cluster.servers:
                load = Load(cluster, "load", seconds=30)
                time.sleep(3)
                cluster.servers[node].stop()
                cluster.launch(node)
                latency, failed = load.end()
                waits.append(latency["max"])
                p99.append(latency["p99"])
                failed_count += failed
    log_progress(f"{kind.name}, rolling restart at {STEADY} records/s: longest wait {spread(waits)}, median p99 {statistics.median(p99):.1f} ms, "
        f"{failed_count} records failed")


def catch_up(kind, sizes):
    """Wipes a node's disk, and measures its catch-up rate and the impact on clients."""
    with running(kind, {**SYNCED, **REPAIRED.get(kind, {})}, sizes.dir) as cluster:
        create(cluster, "load", partitions=6)
        leat("bench", "produce", "load", "-b", cluster.bootstrap, "--size", 1024, "--records", sizes.records, "-X", "batch.size=1000000",
             "-X", "linger.ms=5")
        time.sleep(5)
        alone, _ = Load(cluster, "load", seconds=15).end()
        cluster.servers.pop(3).stop(kill=True)
        shutil.rmtree(cluster.directory / "node-3")
        # A Leat node id is tied to one incarnation of its disk.
        node = 4 if kind is LeatCluster else 3
        time.sleep(2)
        load = Load(cluster, "load", seconds=30)
        started = time.monotonic()
        cluster.launch(node)
        wait_until("the node catches up", lambda: all(node in one["in_sync"] for one in partitions(cluster, "load")), 300, interval_s=0.1)
        seconds = time.monotonic() - started
        beside, failed_count = load.end()
    size = sizes.records * 1024 / 1e6
    log_progress(f"{kind.name}, an empty node: {size:.0f} MB in {seconds:.1f} s, {size / seconds:.0f} MB/s, at {STEADY} records/s; "
        f"p50 {beside['p50']:.2f} ms, p99 {beside['p99']:.1f} ms beside it, {alone['p50']:.2f} and {alone['p99']:.1f} ms before; "
        f"{failed_count} records failed")


def rest(kind, sizes):
    """Measures the cost of 10,000 idle partitions."""
    with running(kind, SYNCED, sizes.dir) as cluster:
        create(cluster, "quiet", partitions=10_000)
        time.sleep(30)
        started = cpu(cluster)
        time.sleep(30)
        share = (cpu(cluster) - started) / 30 / 3 * 100
        rss = statistics.mean(server.usage().rss_mib for server in cluster.servers.values())
    log_progress(f"{kind.name}, 10,000 partitions x 3 idle: {share:.2f} % of a core and {rss:.0f} MiB a node")


def elections(kind, sizes):
    """Runs a long saturating load, and checks for leader changes although no node fails."""
    with running(kind, {**SYNCED, **BOUNDED}, sizes.dir) as cluster:
        create(cluster, "load", partitions=6)
        time.sleep(20)
        epochs = lambda: [one["leader_epoch"] for one in partitions(cluster, "load")]
        before, started, records, failed_count = epochs(), time.monotonic(), 0, 0
        while time.monotonic() - started < sizes.minutes * 60:
            result = leat("bench", "produce", "load", "-b", cluster.bootstrap, "--size", 1024, "--json", "--records", sizes.records,
                          "-X", "linger.ms=5", "-X", "batch.size=1000000").json()
            records, failed_count = records + sizes.records, failed_count + result["failed"]
        changed = sum(after - first for first, after in zip(before, epochs()))
        seconds = time.monotonic() - started
    log_progress(f"{kind.name}, {seconds / 60:.0f} minutes at {records * 1024 / 1e6 / seconds:.0f} MB/s: {changed} elections, {failed_count} records failed")
