"""Samples what the cluster uses, and judges whether that stays flat. Processes are measured only on the long-lived brokers."""

import json
import os
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from statistics import median

from .brokers import LONG_LIVED, Brokers
from .workload import Workload, retry

# The slowest cleanup, of unused topics and objects, takes ten minutes.
WARM_UP_S, JUDGED_S_MIN = 15 * 60, 30 * 60
# From the first to the last third, a median may grow by this share plus the noise of its unit.
GROWTH_MAX = 0.1
NOISE = {"MiB": 4, "KiB": 128, "descriptors": 10, "threads": 3, "files": 20, "lines": 50, "entries": 4}


def file_sizes(directories: Iterable[Path]) -> list[int]:
    sizes = []
    for parent, _, names in (entry for directory in directories for entry in os.walk(directory)):
        # The space that a broker reserves for a full disk would dwarf any growth.
        for name in set(names) - {"reserve"}:
            with suppress(FileNotFoundError):
                sizes.append(os.stat(f"{parent}/{name}").st_size)
    return sizes


def count_threads(pid: int) -> int:
    """Without the sync threads. Their pool has a fixed size, but starts each only when that many syncs first overlap."""
    count = 0
    for thread in os.listdir(f"/proc/{pid}/task"):
        with suppress(FileNotFoundError, ProcessLookupError):
            count += not Path(f"/proc/{pid}/task/{thread}/comm").read_text().startswith("leat-sync-")
    return count


class Resources(Workload):
    interval_s = 30

    def __init__(self, brokers: Brokers, bucket: Path) -> None:
        super().__init__("resources", brokers)
        self.bucket, self.path, self.started = bucket, brokers.root / "resources.jsonl", time.monotonic()
        self.path.touch()

    def step(self) -> None:
        brokers, sample = self.brokers, {"seconds": time.monotonic() - self.started}
        for node in LONG_LIVED:
            server = brokers.servers[node]
            sample[f"broker {node} memory MiB"] = server.usage().anonymous_mib
            sample[f"broker {node} descriptors"] = len(os.listdir(f"/proc/{server.pid}/fd"))
            sample[f"broker {node} threads"] = count_threads(server.pid)
            sample[f"broker {node} metric lines"] = brokers.http("GET", "/metrics", node=node).count("\n")
        for name, directories in (
            ("disk", [server.data_dir for server in brokers.servers.values()]), ("store", [self.bucket]), ("lake", [brokers.lake]),
            ("metadata", [brokers.servers[LONG_LIVED[0]].data_dir / "__cluster_metadata-0"]),
        ):
            sizes = file_sizes(directories)
            sample |= {f"{name} KiB": sum(sizes) / 1024, f"{name} files": len(sizes)}
        for kind in ("topic", "group", "transaction", "user", "acl"):
            sample[f"{kind} entries"] = len(retry(brokers.objects, kind, "list"))
        with open(self.path, "a") as file:
            print(json.dumps({name: round(value, 1) for name, value in sample.items()}), file=file)
        self.checked()

    def trends(self) -> dict[str, list[float]]:
        """The medians of each third of the time after the warm-up. Empty if the run was too short."""
        samples = [sample for sample in map(json.loads, self.path.read_text().splitlines()) if sample["seconds"] >= WARM_UP_S]
        if not samples or samples[-1]["seconds"] < WARM_UP_S + JUDGED_S_MIN:
            return {}
        thirds = [samples[len(samples) * third // 3 : len(samples) * (third + 1) // 3] for third in range(3)]
        return {name: [median(sample[name] for sample in third) for third in thirds] for name in samples[0] if name != "seconds"}


def is_flat(name: str, medians: list[float]) -> bool:
    return medians[-1] <= medians[0] * (1 + GROWTH_MAX) + NOISE[name.split()[-1]]
