"""One producer that runs through a whole scenario, and the check that none of its records is lost."""

import json
import subprocess
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from ..wait import wait_until
from .commands import CLIENT_TIMEOUTS, TIMEOUT_S, Failed, run

TOPIC = "orders"
PARTITIONS = 6
INTERVAL_S = 0.01


class Load:
    """`leat` is the command that runs the client, and `env` has its connection options."""

    def __init__(self, directory: Path, leat: Sequence[str], env: Mapping[str, str]) -> None:
        self._leat, self._env, self._sent, self._stopping = leat, env, 0, threading.Event()
        self.leat("topic", "create", TOPIC, "--partitions", PARTITIONS, "--if-not-exists")
        with open(directory / "producer.log", "ab") as log:
            command = [*leat, "produce", TOPIC, "--key-delimiter", ":", *CLIENT_TIMEOUTS]
            self._producer = subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=log, stderr=log, bufsize=0)
        self._feeder = threading.Thread(target=self._feed, daemon=True)
        self._feeder.start()

    def leat(self, *args: object) -> str:
        return run(*self._leat, *args, *CLIENT_TIMEOUTS, env=self._env)

    def partitions(self) -> list[dict[str, Any]]:
        return json.loads(self.leat("topic", "describe", TOPIC, "--json"))["partitions"]

    def wait_committed(self) -> None:
        """Waits until the log has more records than were sent before the call."""
        sent = self._sent

        def is_committed() -> bool:
            assert self._producer.poll() is None, f"the producer exited with status {self._producer.returncode}"
            return sum(partition["latest"] or 0 for partition in self.partitions()) > sent

        wait_until(f"more than {sent} records are committed", is_committed, retry_on=Failed)

    def verify(self) -> None:
        """Stops the producer. Every record must be acknowledged, and exist once and in order."""
        self._stopping.set()
        self._feeder.join(TIMEOUT_S)
        assert self._producer.wait(TIMEOUT_S) == 0, "the producer failed"
        lines = self.leat("consume", TOPIC, "--until", "latest", "--format", "%p %s\\n").splitlines()
        records = [(int(partition), int(value)) for partition, value in map(str.split, lines)]
        assert sorted(value for _, value in records) == list(range(self._sent)), f"sent {self._sent} records, and read {len(records)}"
        assert sorted(records, key=lambda record: record[0]) == sorted(records), "records are out of order"

    def _feed(self) -> None:
        assert self._producer.stdin
        with self._producer.stdin as stdin:
            while not self._stopping.wait(INTERVAL_S):
                stdin.write(f"{self._sent}:{self._sent}\n".encode())
                self._sent += 1
