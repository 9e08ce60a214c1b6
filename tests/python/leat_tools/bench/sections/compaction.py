"""Measures the throughput of compaction, and the latency of synced produce requests beside it and
beside another process with the same I/O."""

import os
import shutil
import statistics
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path

from ...wait import wait_until
from ..disk import wait_until_quiet
from ..machine import Finished, memory_held, run_client
from ..section import Peer, Section
from ..steal import Figures, with_steal
from ..wire import Connection, first_acknowledged

RECORDS_PER_KEY = 10
VALUE = b"x" * 980
RATE = 1000
# A log beside the producer is this many times as large as the others, for enough samples.
LONG_LOG_FACTOR = 2
# A compaction has ended once the log has shrunk, and its size has not changed for this long.
QUIET_S, TIMEOUT_S = 1.0, 60
# The lag keeps the log from being compacted while it is written.
COMPACTED = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "min.compaction.lag.ms": "9000000000000000"}


class Compactor:
    def __init__(self, section: Section, peer: Peer) -> None:
        self.section, self.peer = section, peer

    def leat(self, *words: object) -> Finished:
        return run_client([self.section.binary, *words, "-b", self.peer.bootstrap], cpu=None, timeout=TIMEOUT_S)

    def fill(self, topic: str, records: int) -> None:
        # Segments of 64 MiB at full size. The active one is never compacted.
        segment_bytes = (64 << 20) * self.section.sizes.compacted_records // 500_000
        with Connection(self.peer.port) as connection:
            connection.create_topic(topic, 1, COMPACTED | {"segment.bytes": str(segment_bytes)})
        every_key = b"".join(b"key-%016d\t%s\n" % (key, VALUE) for key in range(records // RECORDS_PER_KEY))
        command = [str(self.section.binary), "produce", topic, "-b", self.peer.bootstrap, "--quiet", "--input", "keyed"]
        with subprocess.Popen([*command, "-X", "batch.size=500000", "-X", "linger.ms=100"], stdin=subprocess.PIPE) as producer:
            assert producer.stdin
            producer.stdin.writelines(RECORDS_PER_KEY * [every_key])
        if producer.returncode != 0:
            raise RuntimeError(f"producing to {topic} failed with status {producer.returncode}")
        os.sync()

    def start_compaction(self, topic: str) -> None:
        self.leat("topic", "alter", topic, "--config", "min.compaction.lag.ms=0")

    def segments(self, topic: str) -> list[Path]:
        return sorted(self.peer.root.glob(f"data/**/{topic}-0/*.log"))

    def log_bytes(self, topic: str) -> int:
        total = 0
        for segment in self.segments(topic):
            with suppress(FileNotFoundError):
                total += segment.stat().st_size
        return total

    def compact(self, topic: str, records: int) -> Figures:
        self.fill(topic, records)
        size = before = self.log_bytes(topic)
        changed = started = time.monotonic()
        cpu_s = cpu_before_s = self.peer.server.usage().cpu
        self.start_compaction(topic)
        while size > before / 3 or time.monotonic() - changed < QUIET_S:
            if time.monotonic() - started > TIMEOUT_S:
                raise RuntimeError(f"{topic} has {size} of {before} bytes after {TIMEOUT_S} s")
            if (now := self.log_bytes(topic)) != size:
                size, changed, cpu_s = now, time.monotonic(), self.peer.server.usage().cpu
            time.sleep(0.01)
        seconds = changed - started
        return {"mb_per_s": before / seconds / 1e6, "cpu_s_per_gb": (cpu_s - cpu_before_s) / before * 1e9, "seconds": seconds, "left": size / before}

    def produce(self, records: int, rate: int = RATE) -> Figures:
        options = ["--json", "--size", 100, "--rate", rate, "--records", records, "-X", "linger.ms=0"]
        latency = self.leat("bench", "produce", "beside", *options).json()["latency"]
        return {name: latency[name] for name in ("p50_us", "p99_us", "count")}


def imitate_compaction(segments: list[Path], seconds: float) -> None:
    """Reads each file, writes and syncs the share that compaction retains, and deletes the file,
    at an even pace."""
    started, buffer = time.monotonic(), memoryview(bytearray(1 << 20))
    for count, segment in enumerate(segments, 1):
        with segment.open("rb", buffering=0) as source, segment.with_suffix(".cleaned").open("wb", buffering=0) as cleaned:
            while size := source.readinto(buffer):
                cleaned.write(buffer[:size // RECORDS_PER_KEY])
            os.fdatasync(cleaned.fileno())
        segment.unlink()
        time.sleep(max(0, started + seconds * count / len(segments) - time.monotonic()))


def measure_broker(section: Section, name: str, peer: Peer) -> None:
    sizes, compactor = section.sizes, Compactor(section, peer)
    first_acknowledged(peer.server, peer.port, [("first", 0)])
    with Connection(peer.port) as connection:
        connection.create_topic("beside", 1, {"flush.messages": "1"})
    if name == "kafka":
        # Warms up the JVM.
        compactor.compact("warm", sizes.compacted_records)
        compactor.produce(2 * RATE * sizes.latency_s, 4 * RATE)
    for turn in range(sizes.rounds):
        section.record(name, "compaction", compactor.compact(f"short-{turn}", sizes.compacted_records))
    seconds = LONG_LOG_FACTOR * statistics.median(figures["seconds"] for figures in section.figures[name]["compaction"])
    measure_latency(compactor, name, seconds)


def measure_latency(compactor: Compactor, name: str, compaction_s: float) -> None:
    section, peer, sizes = compactor.section, compactor.peer, compactor.section.sizes
    produce = partial(compactor.produce, int(RATE * min(compaction_s, sizes.latency_s)))
    copies: dict[str, list[Path]] = {}
    for topic in (f"long-{turn}" for turn in range(sizes.rounds)):
        compactor.fill(topic, LONG_LOG_FACTOR * sizes.compacted_records)
        # Only Leat is compared with the other process.
        segments = compactor.segments(topic)[:-1] if name == "leat" else []
        copies[topic] = [shutil.copyfile(segment, peer.root / f"{topic}-{segment.name}") for segment in segments]
    wait_until("the space of earlier compactions is freed", lambda: not peer.server.has_deleted_segments(), 300)
    wait_until_quiet(peer.root)
    compactor.produce(RATE // 2)
    # The rounds are not interleaved, because the effects of deletions outlast a round.
    for _ in copies:
        section.record(name, "alone", with_steal(produce))
    with ThreadPoolExecutor(1) as pool:
        for segments in filter(None, copies.values()):
            load = pool.submit(imitate_compaction, segments, compaction_s)
            section.record(name, "beside_unrelated", with_steal(produce))
            load.result()
    wait_until_quiet(peer.root)
    for topic in copies:
        compactor.start_compaction(topic)
        section.record(name, "beside", with_steal(produce))


def measure(section: Section) -> None:
    with memory_held():
        for name, peer in section.peers(cpu=None).items():
            with section.attempt(name):
                # Leat compacts only synced records, so it keeps its default of syncing every write.
                durability = {} if name == "kafka" else {"log.flush.interval.messages": 1}
                server = peer.start(settings={"log.cleaner.backoff.ms": 10, **durability})
                try:
                    measure_broker(section, name, peer)
                finally:
                    server.stop(kill=True)
                    shutil.rmtree(peer.root)
