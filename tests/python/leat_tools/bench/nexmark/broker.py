"""The broker of one run. It starts on a copy of the loaded input, which is deleted afterwards."""

import os
import shutil
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from ...leat import ANY_PORT, Leat
from ..machine import prefault
from ..page_cache import resident, segments
from .generator import PARTITIONS, Input
from .query import AVRO, DIRECTORY, JSON, Query, Record


class Broker(Leat):
    def registry(self) -> list[str]:
        return ["--registry", f"http://{self.http}"]

    def create_topic(self, name: str) -> None:
        self.command("topic", "create", name, "--partitions", PARTITIONS)

    def results(self, query: Query) -> list[Record]:
        """All records of an append-only result, or the last record of each key that is not deleted."""
        consume = ["consume", "results", "--until", "latest"]
        if not query.needs_values and not query.is_updating:
            return [("", "")] * len(self.command(*consume, "--format", r"\n"))
        if query.format == AVRO:
            consume += ["--decode-key", *(["--decode"] if query.needs_values else []), *self.registry()]
        output = self.command(*consume, "--format", r"%p\t%k\t%S\t%s\n" if query.needs_values else r"%p\t%k\t%S\t\n")
        records = [line.split("\t") for line in output.splitlines()]
        if not query.is_updating:
            return [(key, value) for _, key, _, value in records]
        # A key that is in two partitions is an error, and shows as an extra result.
        latest = {(partition, key): (length, value) for partition, key, length, value in records}
        return [(key, value) for (_, key), (length, value) in latest.items() if length != "-1"]

    def last_result_time(self) -> float:
        """The epoch seconds of the last write to the results, which polling would find only roughly."""
        return max(segment.stat().st_mtime for segment in self.data_dir.glob("results-*/*.log"))


def running_broker(binary: Path, data_dir: Path, cpu: str | None = None, settings: Mapping[str, object] | None = None) -> Broker:
    # The records' timestamps are in the past.
    settings = {"log.retention.ms": -1, **(settings or {})}
    return Broker(data_dir, http=ANY_PORT, settings=settings, binary=binary, log_level="warn", cpu=cpu, own_session=True)


@dataclass(frozen=True)
class Dataset:
    """The data directory of a stopped broker that holds an input."""

    binary: Path
    source: Input
    data_dir: Path

    @classmethod
    def load(cls, binary: Path, source: Input, directory: Path | None = None, format: str = JSON) -> "Dataset":
        data_dir = (directory or source.events_file.parent) / f"{source.events_file.stem}.{format}.data"
        with running_broker(binary, data_dir) as broker:
            for topic in ("results", "events", "labels"):
                broker.create_topic(topic)
            produce = ["produce", "events", source.events_file, "--input", "records", "--keep-partition"]
            if format == AVRO:
                broker.command("schema", "register", "events-value", DIRECTORY / "events.avsc", *broker.registry())
                produce += ["--subject", "events-value", *broker.registry()]
            broker.command(*produce)
            broker.command("produce", "labels", source.labels_file, "--input", "records")
            broker.stop()
        return cls(binary, source, data_dir)

    @contextmanager
    def broker(self, cpu: str | None = None) -> Iterator[Broker]:
        """Links the large files, since copying them takes longer than a query. The broker only appends
        to segments, so truncation restores them."""
        sizes = {str(file): file.stat().st_size for pattern in ("events-*/*.log", "reserve") for file in self.data_dir.glob(pattern)}

        def copy(source: str, target: str) -> None:
            if source in sizes:
                os.link(source, target)
            else:
                shutil.copy2(source, target)

        with tempfile.TemporaryDirectory(dir=self.data_dir.parent) as directory:
            data_dir = shutil.copytree(self.data_dir, Path(directory, "data"), copy_function=copy)
            try:
                with resident(*segments(data_dir, "events")), running_broker(self.binary, data_dir, cpu) as broker:
                    # For the state, the exchanges and the results.
                    prefault(4 * self.source.events_file.stat().st_size)
                    yield broker
            finally:
                for file, size in sizes.items():
                    os.truncate(file, size)
