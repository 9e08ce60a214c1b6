"""Five brokers that are killed at their memory limit, as in containers, and SQL on any of them."""

import http.client
import json
import threading
from contextlib import closing, suppress
from pathlib import Path
from random import Random
from typing import Any

from ..cluster import Cluster
from ..wait import TIMEOUT_S, wait_until

MEMORY_MIB = 256
Row = dict[str, Any]


class Violation(Exception):
    """A guarantee does not hold."""


class Retriable(Exception):
    """A statement has failed with an error that asks for a retry."""


class Refused(Exception):
    """A statement has failed with any other error."""

    def __init__(self, kind: str, message: str) -> None:
        super().__init__(f"{kind}: {message}")
        self.kind = kind


class Brokers(Cluster):
    def __init__(self, directory: Path, rng: Random) -> None:
        self.store = directory / "store"
        self.store.mkdir()
        super().__init__(directory, 5, settings={
            "leat.memory.bytes": MEMORY_MIB << 20,
            "leat.pipeline.base.bytes": rng.choice((16 << 10, 256 << 10, 16 << 20)),
            "leat.pipeline.standby": rng.choice(("true", "true", "false")),
            "leat.remote.url": f"file://{self.store}",
            "log.retention.ms": -1,
            "log.retention.check.interval.ms": 1000,
            "auto.create.topics.enable": "false",
        })
        self.peak_mib = 0.0
        self._rng, self._closed = Random(rng.random()), threading.Event()
        threading.Thread(target=self._enforce_limit, daemon=True).start()

    def close(self) -> None:
        self._closed.set()
        super().close()

    def _enforce_limit(self) -> None:
        while not self._closed.wait(0.05):
            for server in list(self.servers.values()):
                with suppress(OSError, KeyError, IndexError):  # The process has just exited.
                    used = server.usage().anonymous_mib if server.process.returncode is None else 0
                    self.peak_mib = max(self.peak_mib, used)
                    if used > MEMORY_MIB:
                        server.process.kill()

    def check(self) -> None:
        """Raises if a broker has died."""
        if self.peak_mib > MEMORY_MIB:
            raise Violation(f"a broker used {self.peak_mib:.0f} MiB")
        for server in self.servers.values():
            server.check()

    def sql(self, script: str) -> list[Row]:
        """Runs a script on a random broker, and returns its rows."""
        return wait_until(script, lambda: [self._attempt(script)], retry_on=Retriable)[0]

    def _attempt(self, script: str) -> list[Row]:
        address = self.servers[self._rng.choice(self.nodes)].http
        with closing(http.client.HTTPConnection(address, timeout=TIMEOUT_S)) as connection:
            connection.request("POST", "/v1/sql", script)
            response = connection.getresponse()
            text = response.read().decode()
        if response.status != 200:
            raise Violation(f"status {response.status} for {script}: {text}")
        names: list[str] = []
        rows = []
        for event in map(json.loads, filter(None, text.splitlines())):
            if error := event.get("error"):
                message = f"{error['message']}\n  in {script}"
                raise Retriable(message) if error["kind"] == "retriable" else Refused(error["kind"], message)
            if "columns" in event:
                names = [column["name"] for column in event["columns"]]
            elif "row" in event:
                rows.append(dict(zip(names, event["row"])))
        return rows
