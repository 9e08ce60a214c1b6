"""Local three-node clusters of Leat and Apache Kafka, with three replicas and
min.insync.replicas=2."""

import json
import re
import shutil
import subprocess
import tempfile
import time
import urllib.request
from contextlib import contextmanager
from pathlib import Path

from ..leat import Leat
from ..workspace import leat_binary
from .kafka import KafkaPeer
from .leat_peer import HTTP
from .machine import run_client

NODES: tuple[int, ...] = (1, 2, 3)
REPLICATED = {"default.replication.factor": 3, "min.insync.replicas": 2, "offsets.topic.replication.factor": 3}
# The two durability settings.
PAGE_CACHE, SYNCED = {"log.flush.interval.messages": 2**63 - 1}, {"log.flush.interval.messages": 1}
# Short retention makes a log reuse its pages, because faulting in new memory from the host of a
# virtual machine costs more than the broker does. It also keeps an endless load from filling the
# disk.
BOUNDED = {"log.retention.bytes": 64 << 20, "log.segment.bytes": 32 << 20, "log.retention.check.interval.ms": 1000}


class LeatCluster:
    name, nodes, replicas = "Leat", NODES, REPLICATED

    def __init__(self, root, settings, binary=None):
        self.root, self.settings, self.binary = root, {**self.replicas, **settings}, binary
        self.bootstrap = ",".join(f"127.0.0.1:{29200 + node}" for node in self.nodes)
        self.servers = {node: self.start(node) for node in self.nodes}

    def start(self, node):
        peers = ",".join(f"127.0.0.1:{29300 + other}" for other in self.nodes)
        flags = ["--node-id", node, "--peer-listen", f"127.0.0.1:{29300 + node}", "--cluster", peers]
        return Leat(self.root / f"node-{node}", listen=f"127.0.0.1:{29200 + node}", http=HTTP if node == 1 else "",
                    settings=self.settings, flags=flags, binary=self.binary, own_session=True)

    def syncs(self):
        """Returns the number of log syncs on the first node."""
        with urllib.request.urlopen(f"http://{HTTP}/metrics", timeout=10) as page:
            counts = re.findall(r"^leat_log_sync_duration_seconds_count\S* (\d+)", page.read().decode(), re.M)
        return sum(map(int, counts))


class SingleNodeLeat(LeatCluster):
    """A single node, as the baseline for the cost of replication."""

    name, nodes, replicas = "Leat, one node", (1,), {}


class KafkaCluster:
    name = "Apache Kafka"

    @staticmethod
    def syncs():
        """Kafka does not report syncs."""
        return 0

    def __init__(self, root, settings):
        self.root, self.settings = root, {**REPLICATED, **settings}
        self.bootstrap = ",".join(f"127.0.0.1:{29400 + node}" for node in NODES)
        self.servers = {node: self.start(node) for node in NODES}

    def start(self, node):
        own = {"node.id": node, "controller.quorum.voters": ",".join(f"{other}@127.0.0.1:{29420 + other}" for other in NODES),
               "listeners": f"PLAINTEXT://127.0.0.1:{29400 + node},CONTROLLER://127.0.0.1:{29420 + node}",
               "log.segment.delete.delay.ms": 0, "transaction.state.log.replication.factor": 3, "transaction.state.log.min.isr": 2}
        server = KafkaPeer(self.root / f"node-{node}", port=29400 + node).start(settings={**own, **self.settings})
        subprocess.run(["taskset", "-a", "-p", "-c", "0-1023", str(server.pid)], check=False, capture_output=True)
        return server


@contextmanager
def running(kind, settings, directory=None):
    """Yields a serving cluster, and removes it afterwards."""
    directory = Path(tempfile.mkdtemp(prefix="three-", dir=directory))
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
    for _ in range(600):
        for server in cluster.servers.values():
            server.check()
        done = subprocess.run([leat_binary(), "topic", "create", topic, "--partitions", str(partitions), "--replication-factor",
                               str(len(cluster.servers)), "-b", cluster.bootstrap], capture_output=True)
        if done.returncode == 0:
            return
        time.sleep(0.2)
    raise RuntimeError(f"{cluster.name} failed to create {topic}: {done.stderr.decode()}")


def partitions(cluster, topic):
    return json.loads(leat("topic", "describe", topic, "--json", "-b", cluster.bootstrap).out)["partitions"]


def cpu(cluster):
    return sum(server.usage().cpu for server in cluster.servers.values())
