"""Runs workloads in threads, and collects the failures of a run."""

import logging
import threading
import time
from collections.abc import Callable

from .logs import Logs
from .workload import STALL_TIMEOUT_S, Workload


class Supervisor:
    def __init__(self, logs: Logs, seed: int) -> None:
        self.logs, self.seed, self.started = logs, seed, time.monotonic()
        self.threads: dict[Workload, threading.Thread] = {}
        self.failures: list[str] = []
        self.failed: set[str] = set()

    def report(self, text: str) -> None:
        logging.info(text)
        print(f"{time.strftime('%T', time.gmtime())} {time.monotonic() - self.started:5.0f} s  {text}", flush=True)

    def fail(self, name: str, reason: str) -> None:
        self.failed.add(name)
        self.failures.append(f"{name}: {reason}")
        self.report(f"FAILED {name}: {reason}")

    def guard(self, name: str, function: Callable[[], None]) -> None:
        try:
            function()
        except Exception as error:
            logging.exception(name)
            self.fail(name, f"{type(error).__name__}: {error}")

    def spawn(self, name: str, function: Callable[[], None]) -> threading.Thread:
        thread = threading.Thread(target=self.guard, args=(name, function), name=name, daemon=True)
        thread.start()
        return thread

    def start(self, *workloads: Workload) -> None:
        for workload in workloads:
            workload.rng.seed(f"{self.seed} {workload.name}")
            workload.create()
            workload.checked_at = time.monotonic()
            self.threads[workload] = self.spawn(workload.name, workload.run)

    def intact(self) -> list[Workload]:
        return [workload for workload in list(self.threads) if workload.name not in self.failed]

    def stop(self, *workloads: Workload) -> None:
        for workload in workloads:
            workload.stopping.set()
        for workload in workloads:
            self.threads[workload].join(2 * STALL_TIMEOUT_S)
            if self.threads[workload].is_alive():
                self.fail(workload.name, "it does not stop")
            elif not workload.checks:
                self.fail(workload.name, "it has checked nothing")

    def inspect(self) -> None:
        for line in self.logs.failures():
            self.fail("log", line)
        for workload in self.intact():
            if not workload.stopping.is_set() and time.monotonic() - workload.checked_at > STALL_TIMEOUT_S:
                self.fail(workload.name, f"no check for {STALL_TIMEOUT_S} s; backlog: {workload.backlog()}; last error: {workload.last_error}")
