"""Verifies each scheduled restore point, from the store alone."""

import json

from ..leat import CommandError, run_leat
from .brokers import STORE_URL, Brokers
from .model import Violation
from .workload import Workload


class Backups(Workload):
    """It bypasses the proxy that causes the store's outages, so no fault excuses a failure."""

    interval_s = 15

    def __init__(self, brokers: Brokers, store_port: int) -> None:
        super().__init__("backups", brokers)
        # Ids start with their time.
        self.endpoint, self.verified = f"http://127.0.0.1:{store_port}", ""

    def step(self) -> None:
        for id in [json.loads(line)["id"] for line in self._backup("list", "--json").splitlines()]:
            if id > self.verified:
                try:
                    self._backup("verify", id)
                except CommandError as error:
                    raise Violation(str(error)) from None
                self.verified = id
                self.checked()

    def _backup(self, *words: str) -> str:
        return run_leat("backup", *words, "--from", STORE_URL, "--endpoint", self.endpoint).stdout
