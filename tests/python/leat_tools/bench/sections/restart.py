"""Measures what the restart of one of three brokers costs, by the number of idle partitions with
three replicas. CPU times are the sums of all brokers."""

import json
import re
import time

from ...cluster import Cluster
from ...wait import wait_until
from ..clusters import cpu
from ..section import Section

TOPIC_PARTITIONS = 500
IDLE_S = 25
# Leadership returns within two intervals of 10 s.
RETURN_S = 20
TIMEOUT_S = 600


def wait_until_settled(cluster: Cluster, topics: list[str]) -> None:
    """Waits until all replicas are in sync, and the preferred ones lead."""
    def is_settled(topic: str) -> bool:
        partitions = json.loads(cluster.command("topic", "describe", topic, "--json"))["partitions"]
        return all(len(it["in_sync"]) == 3 and it["leader"] == it["replicas"][0] for it in partitions)

    for topic in topics:
        wait_until(f"{topic} has settled", lambda: is_settled(topic), TIMEOUT_S, interval_s=1)


def restart(cluster: Cluster, count: int) -> dict[str, float]:
    topics = [f"wide-{index}" for index in range(0, count, TOPIC_PARTITIONS)]
    for topic in topics:
        cluster.command("topic", "create", topic, "--partitions", min(count, TOPIC_PARTITIONS))
    wait_until_settled(cluster, topics)
    time.sleep(IDLE_S)

    started = time.monotonic()
    status = cluster.servers[3].stop()
    stop_s = time.monotonic() - started
    abandoned = re.findall(r"no other broker took over.*partitions=(\d+)", cluster.servers.pop(3).output())
    if status or abandoned:
        raise RuntimeError(f"the broker stopped with status {status}, and did not hand over {sum(map(int, abandoned))} leaderships")
    time.sleep(5)

    before, started = cpu(cluster), time.monotonic()
    cluster.launch(3)
    wait_until("it is in sync", lambda: cluster.servers[3].get("/readyz?in-sync"), TIMEOUT_S, retry_on=OSError, interval_s=0.5)
    in_sync_cpu, in_sync_s = cpu(cluster) - before, time.monotonic() - started
    time.sleep(max(0, RETURN_S - in_sync_s))
    wait_until_settled(cluster, topics)
    return {"stop_s": stop_s, "in_sync_cpu_s": in_sync_cpu, "cpu_s": cpu(cluster) - before}


def measure(section: Section) -> None:
    for count in section.sizes.restart_partitions:
        with Cluster(section.directory / str(count), default_timeouts=True) as cluster:
            section.record("leat", f"{count:,} partitions", restart(cluster, count))
