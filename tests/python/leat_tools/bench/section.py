"""What a section receives, and how it records figures and failures."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .kafka import KafkaPeer
from .leat_peer import LeatPeer
from .machine import BROKER_CPU, log_progress

Peer = KafkaPeer | LeatPeer
SYSTEMS = ("leat", "baseline", "kafka")


@dataclass(frozen=True)
class Sizes:
    # The figures of Nexmark are the difference between these two inputs.
    nexmark_events: tuple[int, int] = (50_000, 400_000)
    join_events: int = 1_000_000
    # A round repeats a Nexmark query in Leat until it has taken this much CPU time.
    nexmark_round_cpu_s: float = 1.0
    tpch_scales: tuple[float, float] = (0.1, 1)
    batch_records: int = 10_000_000
    file_rows: int = 3_000_000
    window_rows: int = 4_000_000
    history_rows: tuple[int, int] = (100_000, 1_000_000)
    http_records: int = 1_000_000
    tiered_gb: float = 1.0
    # Records of 1 kB in a log that is compacted, in a load on one broker, and in a load on three.
    compacted_records: int = 500_000
    load_records: int = 1_000_000
    replicated_records: int = 600_000
    requests: int = 200_000
    latency_s: int = 10
    rounds: int = 3
    # A load on the log takes only about a second.
    load_rounds: int = 6
    pattern_events: tuple[int, int] = (20_000, 200_000)
    lookup_rows: int = 1_000_000
    lookup_s: int = 5
    connector_rows: int = 200_000
    snapshot_rows: int = 10_000_000
    iceberg_rows: int = 4_000_000
    iceberg_keys: int = 10_000_000
    iceberg_commits: int = 2000
    restart_partitions: tuple[int, int] = (1000, 10_000)
    heavy_sql_pairs: int = 7
    # Records of 1 kB that only the scrubber reads, which must take longer than `scrub_s`.
    cold_records: int = 4_000_000
    scrub_s: int = 60
    # The load with random keys on many partitions.
    keyed_partitions: Sequence[int] = (100, 1000)
    keyed_measures: Sequence[str] = ("highest", "steady", "slow-disk", "restart")
    keyed_rate: int = 5000
    keyed_warm_up_s: int = 30
    keyed_s: int = 60
    # The load of a live window, which has the same warm-up. It is measured over whole windows.
    live_rate: int = 20_000
    live_s: int = 30

    @classmethod
    def quick(cls) -> "Sizes":
        return cls(
            nexmark_events=(2000, 50_000), join_events=100_000, nexmark_round_cpu_s=0.01, tpch_scales=(0.002, 0.02), batch_records=200_000,
            file_rows=50_000, window_rows=100_000, http_records=50_000, tiered_gb=0.1, compacted_records=50_000, load_records=50_000,
            replicated_records=30_000, requests=10_000, latency_s=2, rounds=1, load_rounds=1, pattern_events=(2000, 30_000),
            lookup_rows=2000, lookup_s=1, connector_rows=1000, snapshot_rows=10_000, restart_partitions=(10, 50), heavy_sql_pairs=1,
            cold_records=100_000, scrub_s=2, keyed_partitions=(10,), keyed_warm_up_s=1, keyed_s=2, history_rows=(10_000, 100_000),
            live_rate=1000, live_s=10, iceberg_rows=40_000, iceberg_keys=50_000, iceberg_commits=30)


@dataclass
class Section:
    sizes: Sizes
    # An empty directory, which is deleted after the section.
    directory: Path
    binary: Path
    baseline: Path | None
    # The Nexmark queries to run.
    queries: list[str]
    systems: Sequence[str] = SYSTEMS
    # A section adds each figure as soon as it has it, so that a later failure does not lose it.
    figures: dict[str, Any] = field(default_factory=dict)
    versions: dict[str, str] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)

    def fail(self, what: str, error: BaseException) -> None:
        self.failures.append(f"{what}: {type(error).__name__}: {error}")
        log_progress(f"FAILED {self.failures[-1]}")

    @contextmanager
    def attempt(self, what: str) -> Iterator[None]:
        """Records a failure of the block, and continues after it."""
        try:
            yield
        except Exception as error:
            self.fail(what, error)

    def record(self, subject: str, name: str, figures: dict[str, float]) -> None:
        """Adds one round of a measurement of a broker or query."""
        self.figures.setdefault(subject, {}).setdefault(name, []).append(figures)
        log_progress(f"{subject}: {name}: " + ", ".join(f"{key} {value:.4g}" for key, value in figures.items()))

    def peers(self, cpu: str | None = BROKER_CPU) -> dict[str, Peer]:
        """The brokers to compare, which can run side by side. None has been started."""
        peers: dict[str, Peer] = {}
        if "kafka" in self.systems:
            with self.attempt("kafka"):
                peers["kafka"] = KafkaPeer(self.directory, cpu=cpu)
                self.versions["kafka"] = KafkaPeer.version
        if self.baseline:
            peers["baseline"] = LeatPeer(self.directory / "baseline", binary=self.baseline, cpu=cpu)
        peers["leat"] = LeatPeer(self.directory, binary=self.binary, cpu=cpu)
        return {name: peer for name, peer in peers.items() if name in self.systems}
