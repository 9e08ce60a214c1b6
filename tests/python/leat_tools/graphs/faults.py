"""A thread that kills, restarts and pauses the brokers of a cluster."""

import threading
from collections import Counter
from random import Random

from ..cluster import Cluster

# The records are dated 2024. A flush holds several rows, but not all.
SETTINGS = {"log.retention.ms": -1, "auto.create.topics.enable": "false", "leat.pipeline.flush.rows": 20}
# The smallest values, so that stages write snapshots and keep their state on disk.
SMALL_STATE = {"leat.pipeline.base.bytes": 4096, "leat.pipeline.memory.bytes": 65_536}


class Faults(threading.Thread):
    """Injects one fault at a time. In a cluster, each moves leaders."""

    def __init__(self, cluster: Cluster, interval_s: float, seed: int) -> None:
        super().__init__()
        self.cluster, self.interval_s, self.rng = cluster, interval_s, Random(seed)
        self.counts: Counter[str] = Counter()
        self.errors: list[str] = []
        self._stopping = threading.Event()

    def run(self) -> None:
        while not self._stopping.wait(self.interval_s * self.rng.uniform(0.5, 1.5)):
            try:
                self.cluster.wait_ready(*self.cluster.nodes)
                self._inject()
            except Exception as error:
                self.errors.append(str(error))
                return

    def _inject(self) -> None:
        cluster, node = self.cluster, self.rng.choice(self.cluster.nodes)
        # The first fault is a kill, so that even a short run has one.
        fault = self.rng.choice(("kill", "kill", "kill", "kill all", "restart", "pause")) if self.counts else "kill"
        if fault == "restart":
            cluster.restart(node)
        elif fault == "pause":
            cluster.pause(node)
            self._stopping.wait(2)
            cluster.resume(node)
        else:
            nodes = cluster.nodes if fault == "kill all" else [node]
            cluster.kill(*nodes)
            self._stopping.wait(self.rng.choice((0, 0, 1.5)))
            cluster.start(*nodes)
        self.counts[fault] += 1

    def stop(self) -> None:
        """Waits until the current fault has ended."""
        self._stopping.set()
        self.join()
