"""The measurements of one running broker, taken once per round. Figures refer to the broker's
process unless their name contains "client"."""

import os
import random
import shutil
import statistics
import time
from dataclasses import dataclass
from functools import partial

from .machine import log_progress, reset_peak, run_client
from .steal import with_steal
from .wire import Connection, first_acknowledged

PARTITIONS = 8
FLAT = ("-X", "linger.ms=5", "-X", "batch.size=262144", "-X", "max.request.size=4194304")
SYNCED = {"flush.messages": "1"}
# Makes the broker inspect every record, without compacting the topic during the measurement.
INSPECTED = {"cleanup.policy": "compact", "min.compaction.lag.ms": str(24 * 3600 * 1000)}


@dataclass
class Sizes:
    """Workload sizes. Byte counts refer to record values."""

    warm: int = 3 * 10**9
    load: int = 2 * 10**9
    small: int = 10**9
    packed: int = 10**9
    synced: int = 10**9
    requests: int = 150_000
    # For latency: seconds of warm-up and of measurement.
    warm_s: int = 20
    latency_s: int = 6
    # Turns in the comparison of the two clients.
    turns: int = 5
    idle_s: int = 5
    killed: int = 5 * 10**9
    partitions: int = 10_000
    # Records for the three-replica load, and rows for the small and large window runs.
    replicated: int = 1_000_000
    small_run_rows: int = 1_000_000
    large_run_rows: int = 4_000_000

    @classmethod
    def quick(cls):
        return cls(warm=10**9, load=10**9, small=2 * 10**8, packed=3 * 10**8, synced=3 * 10**8, requests=60_000,
                   warm_s=10, latency_s=2, turns=1, idle_s=5, killed=10**9, partitions=0, replicated=500_000,
                   small_run_rows=250_000, large_run_rows=3_000_000)


class Session:
    def __init__(self, broker, rdkafka, bench, sizes, results):
        self.broker, self.rdkafka, self.bench, self.sizes, self.results = broker, rdkafka, bench, sizes, results

    def _keep(self, name, figures):
        self.results.setdefault(self.broker.key, {}).setdefault(name, []).append(figures)
        shown = {key: round(value, 3) for key, value in figures.items() if isinstance(value, float)}
        log_progress(f"{self.broker.name}: {name}: {shown}")

    def _topic(self, name, config=None, partitions=PARTITIONS):
        with Connection(self.broker.port) as connection:
            connection.create_topic(name, partitions, config)
        time.sleep(0.5)
        return name

    def _leat_bench(self, what, topic, *args):
        command = [*self.bench, what, topic, "--bootstrap-server", self.broker.bootstrap, "--json",
                   "--broker-pid", self.broker.server.pid, *args]
        found = run_client(command).json()
        out = {"records": found["records"], "bytes": found["bytes"], "mb_per_s": found["mb_per_s"],
               "client_cpu_s": found["client"]["cpu_s"], "client_user_s": found["client"]["user_s"],
               "client_system_s": found["client"]["system_s"]}
        for name, value in (found.get("latency") or {}).items():
            out[f"latency_{name}"] = value
        return out

    def _measured(self, name, run):
        """Runs a client, and stores its results with the broker's resource usage."""
        server = self.broker.server
        reset_peak(server.pid)
        before, started = server.usage(), time.monotonic()
        found = run()
        after, seconds = server.usage(), time.monotonic() - started
        gigabytes = found["bytes"] / 1e9
        found.update(
            cpu_s=after.cpu - before.cpu, user_s=after.user - before.user, system_s=after.system - before.system,
            cpu_s_per_gb=(after.cpu - before.cpu) / gigabytes, user_s_per_gb=(after.user - before.user) / gigabytes,
            system_s_per_gb=(after.system - before.system) / gigabytes,
            cpu_us_per_record=(after.cpu - before.cpu) * 1e6 / found["records"],
            records_per_core_s=found["records"] / max(after.cpu - before.cpu, 1e-9),
            broker_busy=(after.cpu - before.cpu) / seconds, client_busy=found["client_cpu_s"] / seconds,
            rss_mib=after.rss_mib, peak_rss_mib=after.peak_mib)
        self._keep(name, found)

    def start(self, turn):
        """Measures the time from an empty directory to the first acknowledged record, and idle
        memory."""
        data = f"empty-{turn}"
        server = self.broker.start(data)
        try:
            seconds = first_acknowledged(server, self.broker.port, [("first", 0)])
            time.sleep(self.sizes.idle_s)
            self._keep("start", {"seconds": seconds, "rss_mib": server.usage().rss_mib})
        finally:
            server.stop()
            shutil.rmtree(self.broker.root / data, ignore_errors=True)

    def load(self, turn):
        """Takes all measurements under load, on a broker that retains its logs between rounds."""
        sizes, server = self.sizes, self.broker.start("data")
        try:
            first_acknowledged(server, self.broker.port, [("first", 0)])
            with Connection(self.broker.port) as connection:
                for name in ("warm", "rd-1k", "rd-100", "rd-sync", "crate-1k", "crate-lz4", "crate-zstd", "crate-sync", "rd-lz4", "rd-zstd", "rd-lz4-look",
                             "rd-zstd-look"):
                    connection.delete_topic(f"{name}-{turn - 1}")
            self._read_back(turn, sizes)
            self._produce(turn, sizes)
            self._requests(turn, sizes)
            self._latency(turn, sizes)
        finally:
            server.stop()

    def _read_back(self, turn, sizes):
        """Consumes records that were just produced, and so are in the page cache."""
        rd, count = self.rdkafka, sizes.load // 1024
        warm = self._topic(f"warm-{turn}")
        rd.produce(self.broker, warm, sizes.warm // 1024, 1024)
        topic = self._topic(f"rd-1k-{turn}")
        self._measured("produce_1k_librdkafka", lambda: rd.produce(self.broker, topic, count, 1024))
        self._measured("fetch_librdkafka", lambda: rd.consume(self.broker, topic, count, 1024, PARTITIONS))
        self._measured("fetch_crate", lambda: self._leat_bench("consume", topic, "--records", count))

    def _produce(self, turn, sizes):
        rd, count = self.rdkafka, sizes.load // 1024
        small = self._topic(f"rd-100-{turn}")
        self._measured("produce_100_librdkafka", lambda: rd.produce(self.broker, small, sizes.small // 100, 100))
        for codec in ("lz4", "zstd"):
            packed = self._topic(f"rd-{codec}-{turn}")
            self._measured(f"produce_{codec}_librdkafka",
                           lambda: rd.produce(self.broker, packed, sizes.packed // 1024, 1024, codec))
            inspected = self._topic(f"rd-{codec}-look-{turn}", INSPECTED)
            self._measured(f"produce_{codec}_look_librdkafka",
                           lambda: rd.produce(self.broker, inspected, sizes.packed // 1024, 1024, codec, key="key"))
        synced = self._topic(f"rd-sync-{turn}", SYNCED)
        self._measured("produce_sync_librdkafka", lambda: rd.produce(self.broker, synced, sizes.synced // 1024, 1024))

        mine = self._topic(f"crate-1k-{turn}")
        self._measured("produce_1k_crate",
                       lambda: self._leat_bench("produce", mine, "--records", count, "--size", 1024, *FLAT))
        for codec in ("lz4", "zstd"):
            packed = self._topic(f"crate-{codec}-{turn}")
            self._measured(f"produce_{codec}_crate", lambda: self._leat_bench(
                "produce", packed, "--records", sizes.packed // 1024, "--size", 1024, *FLAT,
                "-X", f"compression.type={codec}"))
        synced = self._topic(f"crate-sync-{turn}", SYNCED)
        self._measured("produce_sync_crate", lambda: self._leat_bench(
            "produce", synced, "--records", sizes.synced // 1024, "--size", 1024, *FLAT))

    def _requests(self, turn, sizes):
        topic = self._topic(f"requests-{turn}")
        run = lambda records: self._leat_bench("requests", topic, "--records", records, "--size", 100)
        run(sizes.requests // 4)
        self._measured("requests", lambda: run(sizes.requests))

    def _latency(self, turn, sizes):
        # Writeback of earlier loads would delay syncs.
        os.sync()
        # The JVM recompiles the path for small records, on the core that serves them.
        self._leat_bench("latency", self._topic(f"latency-warm-{turn}", partitions=1), "--rate", 4000, "--seconds", sizes.warm_s)
        for name, config in (("latency_crate", None), ("latency_sync_crate", SYNCED),
                             ("latency_preallocated_crate", {**SYNCED, "preallocate": "true"})):
            topic = self._topic(f"{name.replace('_', '-')}-{turn}", config, partitions=1)
            self._keep(name, with_steal(partial(self._crate_latency, topic)))
        topic = self._topic(f"rd-latency-{turn}", partitions=1)
        self._librdkafka_latency(topic)
        self._keep("latency_librdkafka", with_steal(partial(self._librdkafka_latency, topic)))

    def _crate_latency(self, topic: str) -> dict[str, float]:
        before = self.broker.server.usage()
        found = self._leat_bench("latency", topic, "--rate", 1000, "--seconds", self.sizes.latency_s)
        user_us = (self.broker.server.usage().user - before.user) * 1e6 / found["records"]
        return {"latency_p50_us": found["latency_p50_us"], "latency_p99_us": found["latency_p99_us"], "user_us_per_record": user_us}

    def _librdkafka_latency(self, topic: str) -> dict[str, float]:
        micros = self.rdkafka.latency(self.broker, topic, 1, 1000, self.sizes.latency_s)
        return {f"latency_p{at}_us": float(micros[len(micros) * at // 100]) for at in (50, 99)}

    def killed(self):
        """Measures the time from a restart after kill -9, with a large log, to the first
        acknowledged record."""
        with_topic = ("killed", 0)
        server = self.broker.start("killed-data")
        try:
            first_acknowledged(server, self.broker.port, [("first", 0)])
            self._topic("killed")
            self.rdkafka.produce(self.broker, "killed", self.sizes.killed // 1024, 1024)
            server.stop(kill=True)
            server = self.broker.start("killed-data")
            self._keep("killed", {"seconds": first_acknowledged(server, self.broker.port, [with_topic])})
        finally:
            server.stop()
            shutil.rmtree(self.broker.root / "killed-data", ignore_errors=True)

    def many(self):
        """Measures memory, idle CPU and recovery after kill -9 with many partitions."""
        topics, each = max(1, self.sizes.partitions // 1000), min(1000, self.sizes.partitions)
        server = self.broker.start("many-data")
        try:
            first_acknowledged(server, self.broker.port, [("first", 0)])
            for index in range(topics):
                self._topic(f"many-{index}", partitions=each)
            sample = [(f"many-{random.randrange(topics)}", random.randrange(each)) for _ in range(20)]
            first_acknowledged(server, self.broker.port, sample)
            time.sleep(self.sizes.idle_s)
            before = server.usage()
            time.sleep(self.sizes.idle_s)
            after = server.usage()
            idle = (after.cpu - before.cpu) / self.sizes.idle_s
            server.stop(kill=True)
            server = self.broker.start("many-data")
            sample = [(f"many-{random.randrange(topics)}", random.randrange(each)) for _ in range(20)]
            seconds = first_acknowledged(server, self.broker.port, sample)
            self._keep("many", {"partitions": topics * each, "rss_mib": after.rss_mib, "idle_cpu": idle, "seconds": seconds})
        finally:
            server.stop()
            shutil.rmtree(self.broker.root / "many-data", ignore_errors=True)


def median(runs, name):
    """Returns the median of a figure over the rounds, or None if it was not measured."""
    values = [run[name] for run in runs or [] if run.get(name) is not None]
    return statistics.median(values) if values else None
