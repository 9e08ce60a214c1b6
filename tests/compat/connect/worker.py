"""A Kafka Connect worker in distributed mode, controlled through its REST API. CLASSPATH must
contain Connect."""

import json
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from leat_tools.ports import free_port
from leat_tools.wait import wait_until
from login import CONNECT
from stage import Stage

WAIT = 60
PACKAGE = "org.apache.kafka.connect"
LAUNCHER = Path(__file__).with_name("Launcher.java")
# Short timeouts, because Connect waits five minutes for a lost worker by default.
SETTINGS = {
    "key.converter": f"{PACKAGE}.storage.StringConverter",
    "value.converter": f"{PACKAGE}.storage.StringConverter",
    "offset.storage.replication.factor": -1,
    "config.storage.replication.factor": -1,
    "status.storage.replication.factor": -1,
    "offset.storage.partitions": 5,
    "offset.flush.interval.ms": 300,
    "session.timeout.ms": 6000,
    "heartbeat.interval.ms": 500,
    # Connect disables idempotence, which duplicates lines if a broker is killed before it responds.
    "producer.enable.idempotence": "true",
    "consumer.session.timeout.ms": 6000,
    "consumer.heartbeat.interval.ms": 500,
    "scheduled.rebalance.max.delay.ms": 500,
    "plugin.discovery": "service_load",
}


class Worker:
    def __init__(self, stage: Stage, number: int, settings: dict[str, str] | None = None) -> None:
        """Workers that share a stage form a group."""
        self.stage, self.port, name = stage, free_port(), stage.checks.topic
        given = {
            **SETTINGS,
            "bootstrap.servers": stage.checks.bootstrap,
            "group.id": f"{name}-workers",
            "listeners": f"http://127.0.0.1:{self.port}",
            "config.storage.topic": f"{name}-configs",
            "offset.storage.topic": f"{name}-offsets",
            "status.storage.topic": f"{name}-status",
            **CONNECT,
            **(settings or {}),
        }
        file = stage.directory / f"worker-{number}.properties"
        file.write_text("".join(f"{k}={v}\n" for k, v in given.items()))
        self.process = stage.start(f"worker-{number}", "java", "-Xmx384M", LAUNCHER, file)

    def call_api(self, path: str, method: str = "GET", body: object = None) -> Any:
        """Returns the response, or None while the worker is down or the group is rebalancing."""
        request = urllib.request.Request(f"http://{self.address()}{path}", method=method,
                                         data=json.dumps(body).encode() if body else None,
                                         headers={"Content-Type": "application/json"})
        try:
            with urllib.request.urlopen(request, timeout=WAIT) as response:
                return json.loads(response.read() or "{}")
        except urllib.error.HTTPError as error:
            if error.code in (404, 409, 500, 503):
                return None
            raise AssertionError(f"{error.code} of {method} {path}: {error.read().decode()}") from error
        except OSError:
            return None

    def request(self, path: str, method: str, body: object = None) -> None:
        """Repeats a request until the worker accepts it."""
        wait_until(f"{method} {path} is accepted", lambda: self.call_api(path, method, body) is not None)

    def delete(self, connector: str) -> None:
        """Repeats the request until the connector is gone, because one that fails may have taken effect."""
        def is_gone() -> bool:
            self.call_api(f"/connectors/{connector}", "DELETE")
            connectors = self.call_api("/connectors")
            return connectors is not None and connector not in connectors

        wait_until(f"{connector} is deleted", is_gone)

    def serves(self) -> bool:
        assert self.process.poll() is None, f"the worker ended with {self.process.poll()}"
        return self.call_api("/connectors") is not None

    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    def kill(self) -> None:
        self.stage.kill(self.process)

    def state(self, connector: str) -> list[str] | None:
        """Returns the workers of the connector and its only task if both are running, else None."""
        about = self.call_api(f"/connectors/{connector}/status")
        parts = about and [about["connector"], *about["tasks"]]
        if not parts or len(parts) != 2 or any(part["state"] != "RUNNING" for part in parts):
            return None
        return [part["worker_id"] for part in parts]
