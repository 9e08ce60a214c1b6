"""Measures three brokers with their defaults under small batches on many partitions, from Kafka's Java client."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import product
from pathlib import Path

from ...java import compile_classes
from ...process import HZ, Server
from ...workspace import ROOT
from ..clusters import KafkaCluster, LeatCluster, cpu, create, running
from ..disk import SlowDisk, device_writes, file_system
from ..kafka import VERSION, KafkaPeer, install
from ..machine import cache_dir, log_progress
from ..section import Peer, Section
from ..steal import Figures, with_steal
from .log import in_turn

TOPIC = "load"
# Ends a warm-up or a measurement early, so that a cluster writes at most 10 GB.
RECORDS_MAX = 1_500_000
KAFKA_WARM_UP_FACTOR = 2
Brokers = KafkaCluster | LeatCluster
# Runs a command of KeyedLoad.java.
Client = Callable[[str], Figures]


@contextmanager
def java_client(cluster: Brokers, partitions: int) -> Iterator[Client]:
    # Without a logging backend, the client spends no time on logs.
    jars = ":".join(str(jar) for name in ("kafka-clients", "slf4j-api") for jar in install().glob(f"{name}-*.jar"))
    classpath = compile_classes(cache_dir() / "keyed-load", [ROOT / "bench/partitions/KeyedLoad.java"], jars, VERSION)
    command = ["java", "-Xms512M", "-Xmx512M", "-XX:+UseSerialGC", "-cp", classpath, "KeyedLoad", cluster.bootstrap, TOPIC, str(partitions)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        def run(request: str) -> Figures:
            print(request, file=process.stdin, flush=True)
            output = ""
            for line in process.stdout or ():
                for server in cluster.servers.values():
                    server.check()
                if line.startswith("{"):
                    return json.loads(line)
                output += line
            raise RuntimeError(f"the client exited:\n{output}")

        try:
            yield run
        finally:
            process.kill()


def jit_cpu(servers: Iterable[Server]) -> float:
    """The CPU time of their JIT compilers, which a long-running JVM no longer spends."""
    ticks = 0
    for server in servers:
        for file in Path(f"/proc/{server.pid}/task").glob("*/stat"):
            with suppress(FileNotFoundError, ProcessLookupError):
                name, fields = file.read_text().rsplit(") ", 1)
                ticks += sum(map(int, fields.split()[11:13])) if "CompilerThre" in name else 0
    return ticks / HZ


def load(cluster: Brokers, client: Client, request: str, disk: SlowDisk | None) -> Figures:
    def counters() -> Figures:
        jit_s, brokers = jit_cpu(cluster.servers.values()), len(cluster.servers)
        return {"cpu_us": 1e6 * (cpu(cluster) - jit_s), "jit_us": 1e6 * jit_s,
                "writes": device_writes(cluster.directory) / brokers, "syncs": disk.syncs() / brokers if disk else 0}

    before = counters()
    figures = with_steal(partial(client, request))
    figures |= {f"{name}_per_record": (after - before[name]) / figures["records"] for name, after in counters().items() if after > before[name]}
    if disk and isinstance(cluster, LeatCluster) and "syncs_per_record" not in figures:
        raise RuntimeError("no sync reached the simulated disk: the broker must call fsync or fdatasync of a dynamic libc")
    return figures


def restart(cluster: Brokers, client: Client) -> Figures:
    for server in cluster.servers.values():
        server.process.kill()
    for server in cluster.servers.values():
        server.process.wait()
    started = time.monotonic()
    for node in cluster.servers:
        cluster.launch(node)
    announce("restart", cluster)
    # The consumer's lag is mostly its reconnect backoff.
    lag_s = client("probe")["consumer_lag_s"]
    return {"seconds": time.monotonic() - started - lag_s}


def announce(what: str, cluster: Brokers) -> None:
    log_progress(f"measuring {what}: pids {','.join(str(server.pid) for server in cluster.servers.values())}")


def one_round(section: Section, peer: Peer, partitions: int, what: str) -> Figures:
    sizes = section.sizes
    kind: Callable[..., Brokers] = KafkaCluster if isinstance(peer, KafkaPeer) else partial(LeatCluster, binary=peer.binary)
    warm_up_s = sizes.keyed_warm_up_s * (KAFKA_WARM_UP_FACTOR if isinstance(peer, KafkaPeer) else 1)
    rate = 0 if what == "highest" else sizes.keyed_rate
    disk = SlowDisk(section.directory) if what == "slow-disk" else None
    with running(disk.preloaded()(kind) if disk else kind, {}) as cluster:
        create(cluster, TOPIC, partitions)
        with java_client(cluster, partitions) as client:
            client("probe")
            # Only before the warm-up, so that the measurement has its share of deferred writes.
            os.sync()
            client(f"load {rate} {warm_up_s} {RECORDS_MAX}")
            if what == "restart":
                return restart(cluster, client)
            announce(what, cluster)
            return load(cluster, client, f"load {rate} {sizes.keyed_s} {RECORDS_MAX}", disk)


def measure(section: Section) -> None:
    sizes, peers = section.sizes, section.peers()
    section.versions["file_system"] = file_system(section.directory)
    for turn, partitions, what in product(range(sizes.rounds), sizes.keyed_partitions, sizes.keyed_measures):
        for name, peer in in_turn(peers, turn):
            log_progress(f"starting {name} with {partitions} partitions on {section.versions['file_system']}")
            with section.attempt(f"{what} of {name} with {partitions} partitions"):
                section.record(name, f"{what} {partitions}", one_round(section, peer, partitions, what))
