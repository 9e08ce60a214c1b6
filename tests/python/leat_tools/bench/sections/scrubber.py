"""Measures the CPU time of the scrubber's thread while it reads a log at its default rate."""

import time
from pathlib import Path

from ...leat import Leat
from ...wait import wait_until
from ..section import Section
from .log import FLAT


def scrubber_thread(broker: Leat) -> Path | None:
    return next((task for task in Path(f"/proc/{broker.pid}/task").iterdir() if (task / "comm").read_text() == "leat-scrubber\n"), None)


def counters(thread: Path) -> dict[str, float]:
    cpu_ns, read_bytes = int((thread / "schedstat").read_text().split()[0]), int((thread / "io").read_text().split()[1])
    return {"cpu_s": cpu_ns / 1e9, "read_mb": read_bytes / 1e6, "seconds": time.monotonic()}


def measure(section: Section) -> None:
    data_dir = section.directory / "data"
    with Leat(data_dir, settings={"leat.scrub.bytes.per.second": 0}) as broker:
        broker.command("topic", "create", "cold", "--partitions", 1)
        broker.command("bench", "produce", "cold", "--records", section.sizes.cold_records, "--size", 1024, *FLAT)
        broker.stop()
    with Leat(data_dir) as broker:
        thread = wait_until("the scrubber has started", lambda: scrubber_thread(broker), retry_on=OSError)
        wait_until("the scrubber reads the topic", lambda: counters(thread)["read_mb"] > 2)
        before = counters(thread)
        time.sleep(section.sizes.scrub_s)
        section.record("leat", "scrubber", {name: value - before[name] for name, value in counters(thread).items()})
