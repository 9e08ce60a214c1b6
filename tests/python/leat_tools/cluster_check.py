"""Tests the cluster rig on five brokers in three racks. Each fault hits a partition's leader, so the
other replicas must elect a new one, and no record may be lost."""

import argparse
import json
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from .cluster import Cluster
from .wait import wait_until

RACKS = ("a", "b", "c")


def partition(cluster: Cluster, node: int) -> dict[str, Any]:
    """The partition as one broker sees it."""
    return json.loads(cluster.servers[node].get("/v1/topics/faults"))["partitions"][0]


def survive(cluster: Cluster, name: str, inject: Callable[[int], None], undo: Callable[[int], None]) -> None:
    def in_sync_leader() -> int | None:
        first, *others = [partition(cluster, node) for node in cluster.nodes]
        return first["leader"] if len(first["in_sync"]) == 3 and all(it["leader"] == first["leader"] for it in others) else None

    leader = wait_until("three replicas are in sync", in_sync_leader, retry_on=OSError)
    others = [node for node in cluster.nodes if node != leader]
    inject(leader)
    wait_until(f"broker {leader} is replaced as the leader", lambda: partition(cluster, others[0])["leader"] in others, retry_on=OSError)
    undo(leader)
    cluster.command("produce", "faults", text=f"{name}\n")
    print(f"ok   {name}", flush=True)


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    with tempfile.TemporaryDirectory(prefix="leat-cluster-") as directory, Cluster(Path(directory), 5, racks=RACKS, has_proxies=True) as cluster:
        racks = lambda: [broker["rack"] for broker in json.loads(cluster.servers[1].get("/v1/cluster"))["brokers"]]
        wait_until(racks, lambda: racks() == ["a", "b", "c", "a", "b"])
        cluster.command("topic", "create", "faults", "--partitions", 1)
        faults: dict[str, tuple[Callable[[int], None], Callable[[int], None]]] = {
            "cut": (lambda node: cluster.links.cut([node], cluster.nodes), lambda _: cluster.links.restore()),
            "pause": (cluster.pause, cluster.resume),
            "kill": (cluster.kill, cluster.start),
            "stop": (cluster.stop, cluster.start),
        }
        for name, actions in faults.items():
            survive(cluster, name, *actions)
        assert cluster.command("consume", "faults", "--until", "latest").split() == list(faults)
        assert not cluster.panics()
