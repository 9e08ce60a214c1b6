"""Compares a replay from MinIO with plain parallel GETs of the same objects, and the produce latency
beside a replay and beside uploads with that beside the same requests from another process."""

import http.client
import json
import os
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from ...leat import Leat
from ...ports import free_port
from ...tiering import minio
from ...wait import wait_until
from ..page_cache import resident
from ..section import Section
from ..steal import with_steal

RECORD_BYTES, PARTITIONS, PARALLEL_GETS = 1000, 4, 8
TIERED = ["remote.storage.enable=true", "local.retention.bytes=1", "local.retention.ms=1000"]
CHUNK_BYTES, UPLOAD_INTERVAL_S = 64 << 20, 2


def bench(broker: Leat, *arguments: object) -> dict[str, Any]:
    report = json.loads(broker.command("bench", *arguments, "--json"))
    if report["failed"]:
        raise RuntimeError(f"the benchmark failed: {report['first_error']}")
    return report


def get_rate(port: int, paths: list[str]) -> float:
    """Megabytes per second of whole-object GETs whose bodies are discarded."""

    def get(path: str) -> int:
        connection, buffer, size = http.client.HTTPConnection("127.0.0.1", port), bytearray(1 << 20), 0
        connection.request("GET", path, headers=minio.signed_headers("GET", path, port))
        response = connection.getresponse()
        if response.status != 200:
            raise RuntimeError(f"GET {path} returned {response.status}")
        while count := response.readinto(buffer):
            size += count
        return size

    started = time.monotonic()
    with ThreadPoolExecutor(PARALLEL_GETS) as pool:
        return sum(pool.map(get, paths)) / 1e6 / (time.monotonic() - started)


def put_chunk(port: int, source: Path) -> None:
    """Uploads a file under a new name, and waits for the rest of the upload interval."""
    started, path, body = time.monotonic(), f"/{minio.BUCKET}/plain/{time.time_ns()}", source.read_bytes()
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.request("PUT", path, body, minio.signed_headers("PUT", path, port, body))
    if (status := connection.getresponse().status) != 200:
        raise RuntimeError(f"PUT {path} returned {status}")
    time.sleep(max(0, started + UPLOAD_INTERVAL_S - time.monotonic()))


@contextmanager
def repeating(work: Callable[[], object]) -> Iterator[None]:
    """Runs `work` again and again while the block runs."""
    is_done = threading.Event()

    def repeat() -> None:
        while not is_done.is_set():
            work()

    with ThreadPoolExecutor(1) as pool:
        load = pool.submit(repeat)
        try:
            yield
        finally:
            is_done.set()
        load.result()


def produce_p99_us(broker: Leat, seconds: int, *loads: Callable[[], object]) -> float:
    with ExitStack() as stack:
        for load in loads:
            stack.enter_context(repeating(load))
        return bench(broker, "produce", "probe", "--rate", 500, "--size", 100, "--seconds", seconds)["latency"]["p99_us"]


def measure_round(broker: Leat, port: int, paths: list[str], chunk: Path, seconds: int) -> dict[str, float]:
    def replay() -> float:
        return bench(broker, "consume", "tiered")["mb_per_s"]

    def write_chunk(topic: str) -> None:
        rate = CHUNK_BYTES // RECORD_BYTES // UPLOAD_INTERVAL_S
        bench(broker, "produce", topic, "--rate", rate, "--size", RECORD_BYTES, "--seconds", UPLOAD_INTERVAL_S)

    return {
        "replay_mb_per_s": replay(),
        "gets_mb_per_s": get_rate(port, paths),
        "alone_p99_us": produce_p99_us(broker, seconds),
        "replay_p99_us": produce_p99_us(broker, seconds, replay),
        "gets_p99_us": produce_p99_us(broker, seconds, lambda: get_rate(port, paths)),
        "uploads_p99_us": produce_p99_us(broker, seconds, lambda: write_chunk("tiered-writes")),
        "puts_p99_us": produce_p99_us(broker, seconds, lambda: write_chunk("local-writes"), lambda: put_chunk(port, chunk)),
    }


def local_bytes(data_dir: Path) -> int:
    total = 0
    for segment in data_dir.glob("tiered-?/*.log"):
        with suppress(FileNotFoundError):
            total += segment.stat().st_size
    return total


def measure(section: Section) -> None:
    directory, binary, sizes = section.directory, section.binary, section.sizes
    port, chunk = free_port(), directory / "chunk"
    os.environ.update(minio.CREDENTIALS)
    settings = {"leat.remote.url": f"s3://{minio.BUCKET}", "leat.remote.endpoint": f"http://127.0.0.1:{port}",
                "remote.log.manager.task.interval.ms": 500, "log.segment.bytes": CHUNK_BYTES}
    with minio.running(directory, port) as bucket, Leat(directory / "data", settings=settings, binary=binary, own_session=True) as broker:
        topics = [("probe", PARTITIONS, []), ("tiered", PARTITIONS, TIERED), ("local-writes", 1, []), ("tiered-writes", 1, TIERED[:1])]
        for topic, partitions, configs in topics:
            broker.command("topic", "create", topic, "-p", partitions, *(f"-c{config}" for config in configs))
        bench(broker, "produce", "tiered", "--records", int(sizes.tiered_gb * 1e9 / RECORD_BYTES), "--size", RECORD_BYTES, "-X", "linger.ms=5")
        chunk.write_bytes(os.urandom(CHUNK_BYTES))
        wait_until("the local segments are deleted", lambda: local_bytes(directory / "data") <= 1 << 20, 300)
        wait_until("their space is freed", lambda: not broker.has_deleted_segments(), 300)
        os.sync()
        paths = [f"/{path.relative_to(bucket.parent)}" for path in sorted(bucket.rglob("*.chunk"))]
        with resident(*filter(Path.is_file, bucket.glob("**/*.chunk/**/*"))):
            # Warms up MinIO.
            get_rate(port, paths)
            for _ in range(sizes.rounds):
                section.record("leat", "tiering", with_steal(lambda: measure_round(broker, port, paths, chunk, sizes.latency_s // 2)))
