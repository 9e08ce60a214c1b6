"""Local three-node clusters of Leat and Apache Kafka, with three replicas and
min.insync.replicas=2."""

import shutil
import tempfile
from collections import defaultdict
from contextlib import contextmanager
from pathlib import Path

from ..cluster import REPLICATED, Cluster, Ports
from ..leat import CommandError, run_leat
from ..process import Server
from ..wait import wait_until
from ..workspace import leat_binary
from .kafka import KafkaPeer
from .machine import run_client

SYNCED = {"log.flush.interval.messages": 1}
# Short retention makes a log reuse its pages, because faulting in new memory from the host of a
# virtual machine costs more than the broker does. It also keeps an endless load from filling the
# disk.
BOUNDED = {"log.retention.bytes": 64 << 20, "log.segment.bytes": 32 << 20, "log.retention.check.interval.ms": 1000}


class LeatCluster(Cluster):
    name, size, own_session = "Leat", 3, True

    def __init__(self, directory: Path, settings: dict[str, object], binary: Path | None = None) -> None:
        super().__init__(directory, self.size, settings=settings, binary=binary, default_timeouts=True)
        self.ports = defaultdict(lambda: Ports(http=None), {1: Ports()})
        for node in self.nodes:
            self.launch(node)


class KafkaCluster:
    name = "Apache Kafka"

    def __init__(self, directory: Path, settings: dict[str, object]) -> None:
        self.directory, self.settings = directory, {**REPLICATED, **settings}
        self.peers = {node: KafkaPeer(directory / f"node-{node}", cpu=None) for node in (1, 2, 3)}
        self.bootstrap = ",".join(peer.bootstrap for peer in self.peers.values())
        self.servers: dict[int, Server] = {}
        for node in self.peers:
            self.launch(node)

    def launch(self, node: int) -> None:
        own = {"node.id": node, "controller.quorum.voters": ",".join(f"{id}@127.0.0.1:{peer.port + 1}" for id, peer in self.peers.items()),
               "log.segment.delete.delay.ms": 0, "transaction.state.log.replication.factor": 3, "transaction.state.log.min.isr": 2}
        self.servers[node] = self.peers[node].start(settings={**own, **self.settings})


@contextmanager
def running(kind, settings):
    """Yields a serving cluster, and removes it afterwards."""
    directory = Path(tempfile.mkdtemp(prefix="three-"))
    cluster = kind(directory, settings)
    try:
        create(cluster, "ready", partitions=1)
        yield cluster
    finally:
        for server in cluster.servers.values():
            server.stop(kill=True)
        shutil.rmtree(directory, ignore_errors=True)


def leat(*words):
    return run_client([leat_binary(), *words], cpu=None)


def create(cluster, topic, partitions):
    """Creates a topic with a replica on each node. Retries until all nodes have registered."""
    def attempt() -> object:
        for server in cluster.servers.values():
            server.check()
        return run_leat("topic", "create", topic, "--partitions", partitions, "--replication-factor", len(cluster.servers), "-b", cluster.bootstrap)

    wait_until(f"{cluster.name} creates {topic}", attempt, 600, retry_on=CommandError, interval_s=0.2)


def cpu(cluster):
    return sum(server.usage().cpu for server in cluster.servers.values())
