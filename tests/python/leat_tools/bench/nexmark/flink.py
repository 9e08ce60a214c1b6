"""Runs queries in one Flink process, which reads and writes the topics of a Leat broker."""

import json
import os
import select
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ...java import flink_classpath
from ...leat import CommandError
from ...process import HZ, Usage, pinned
from ...wait import Timeout, wait_until
from .broker import Dataset
from .query import DIRECTORY, Failure, Query, Record

SETTINGS = {
    "parallelism.default": "1",
    "pipeline.object-reuse": "true",
    "state.backend.type": "hashmap",
    "table.exec.mini-batch.enabled": "true",
    "table.exec.mini-batch.allow-latency": "2s",
    "table.exec.mini-batch.size": "50000",
    "table.local-time-zone": "UTC",
    "restart-strategy.type": "disable",
    "rest.bind-address": "127.0.0.1",
    "jobmanager.bind-host": "127.0.0.1",
    "taskmanager.bind-host": "127.0.0.1",
}
JVM_OPTIONS = [
    "-Xms2G", "-Xmx2G", "-XX:+UseSerialGC",
    # The CPU time of a compiler thread can be subtracted only while the thread exists.
    "-XX:-UseDynamicNumberOfCompilerThreads",
    # Flink uses reflection on JDK classes that Java 17 encapsulates.
    *(f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in ("util", "lang", "time", "nio")),
]
# The threads that are not counted. The main thread plans the queries.
COMPILER_THREADS, PLANNER_THREAD = ("C1 Compiler", "C2 Compiler"), "java"


class Flink:
    """Starts its process on first use, and again after a failure."""

    def __init__(self, directory: Path, cpu: str | None, timeout_s: float) -> None:
        self.directory, self.cpu, self.timeout_s = directory, cpu, timeout_s
        self.process: subprocess.Popen[str] | None = None

    def started(self) -> subprocess.Popen[str]:
        if self.process is None:
            classpath = f"{flink_classpath(DIRECTORY / 'flink/Nexmark.java')}:{DIRECTORY / 'flink'}"
            settings = [f"{key}={value}" for key, value in SETTINGS.items()]
            command = ["java", *JVM_OPTIONS, f"-Djava.io.tmpdir={self.directory}", "-cp", classpath, "Nexmark", *settings]
            self.process = subprocess.Popen(
                pinned(command, self.cpu), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True)
        return self.process

    @staticmethod
    def version() -> str:
        jars = Path(flink_classpath(DIRECTORY / "flink/Nexmark.java").split(":")[-1]).parent
        return next(jars.glob("flink-runtime-[0-9]*.jar")).stem.removeprefix("flink-runtime-")

    def stop(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.communicate()
            self.process = None

    @contextmanager
    def suspended(self) -> Iterator[None]:
        """Keeps the JIT compiler, which continues after a job, from competing with another measurement."""
        if self.process:
            self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            if self.process:
                self.process.send_signal(signal.SIGCONT)

    def request(self, *words: str) -> None:
        process = self.started()
        assert process.stdin and process.stdout
        print(json.dumps(words), file=process.stdin, flush=True)
        if not select.select([process.stdout], [], [], self.timeout_s)[0]:
            raise Failure(f"Flink did not finish within {self.timeout_s} s")
        response = process.stdout.readline()
        if error := json.loads(response) if response else "the process exited":
            raise Failure(f"Flink: {error}")

    def threads(self, *prefixes: str) -> dict[int, float]:
        """The ids and CPU seconds of the threads whose names start with one of the prefixes."""
        pid, found = self.started().pid, {}
        for thread in os.listdir(f"/proc/{pid}/task"):
            try:
                name, fields = Path(f"/proc/{pid}/task/{thread}/stat").read_text().split(" (", 1)[1].rsplit(") ", 1)
            except (FileNotFoundError, ProcessLookupError):
                continue
            if name.startswith(prefixes):
                found[int(thread)] = sum(map(int, fields.split()[11:13])) / HZ
        return found

    def cpu_s(self) -> float:
        return Usage(self.started().pid).cpu - sum(self.threads(*COMPILER_THREADS, PLANNER_THREAD).values())

    def move_compiler(self) -> None:
        """On the job's core, the JIT compiler would lag behind, and leave the job's code unoptimized."""
        if self.cpu and (others := os.sched_getaffinity(0) - {int(self.cpu)}):
            for thread in self.threads(*COMPILER_THREADS):
                os.sched_setaffinity(thread, others)

    def run(self, query: Query, dataset: Dataset, reads_results: bool = True) -> tuple[float, list[Record]]:
        """Returns the CPU seconds and, if requested, the final results."""
        source = dataset.source
        with dataset.broker() as broker:
            create_events, *others = query.statements(broker.bootstrap, f"'connector' = 'lookup-file', 'path' = '{source.labels_file}'")
            try:
                # The garbage of earlier jobs is not this job's cost.
                self.request("gc")
                self.move_compiler()
                before = self.cpu_s()
                if query.has_processing_time_windows:
                    # A bounded job would end without emitting its last windows.
                    self.request("submit", create_events, *others)
                    wait_until("Flink closes its windows", lambda: not query.has_open_windows(broker.results(query), source), self.timeout_s,
                               interval_s=0.5)
                    self.request("cancel")
                else:
                    self.request("submit", create_events, "ALTER TABLE events SET ('scan.bounded.mode' = 'latest-offset')", *others)
                    self.request("await")
                return self.cpu_s() - before, broker.results(query) if reads_results else []
            except (Failure, CommandError, Timeout):
                self.stop()
                raise
