"""Five secured brokers in three racks, each on the old or the new release, and their clients' settings."""

import json
import logging
import random
import ssl
import subprocess
import threading
from base64 import b64encode
from contextlib import closing
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from ..cluster import LONG_TIMEOUTS, Cluster
from ..connectors.servers import create_certificates
from ..leat import run_leat
from ..ports import free_port
from ..sql_client import StatementError
from ..tiering.minio import BUCKET
from .model import Violation

PASSWORD = "pw-51d0c7be"
STORE_URL = f"s3://{BUCKET}/cluster"
# After their upgrade, these brokers are only paused, so that a leak can accumulate.
LONG_LIVED = (1, 2)
RETENTION_S = 180

TURNOVER = {
    **dict.fromkeys((
        "log.retention.ms", "log.cleaner.delete.retention.ms", "producer.id.expiration.ms", "transactional.id.expiration.ms",
        "connections.max.idle.ms", "connections.max.reauth.ms"), RETENTION_S * 1000),
    **dict.fromkeys((
        "log.retention.check.interval.ms", "offsets.retention.check.interval.ms", "leat.remote.upload.interval.ms",
        "transaction.remove.expired.transaction.cleanup.interval.ms"), 10_000),
    **dict.fromkeys(("log.roll.ms", "leat.remote.delete.delay.ms", "leat.stray.retention.ms", "leat.backup.interval.ms"), 45_000),
    **dict.fromkeys(("offsets.topic.segment.bytes", "transaction.state.log.segment.bytes", "leat.pipeline.base.bytes"), 8192),
    "metadata.log.segment.ms": 45_000, "metadata.max.retention.ms": RETENTION_S * 1000,
    "offsets.retention.minutes": RETENTION_S // 60, "remote.log.manager.task.interval.ms": 5000, "leat.remote.cache.bytes": 1 << 20,
    "leat.backup.retention.count": 5, "leat.balancer.delay.ms": 20_000, "leat.checkpoint.interval.bytes": 65_536,
    "leat.schemas.bytes.max": 65_536,
}
SIZES = {"leat.shards": 2, "offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3, "leat.pipeline.flush.ms": 1000}


class Brokers(Cluster):
    """Only one thread may start and stop brokers. Any thread can send requests."""

    def __init__(self, root: Path, old: Path, new: Path, store_port: int) -> None:
        self.root, self.ca, self.endpoint = root, str(root / "ca.crt"), f"http://127.0.0.1:{store_port}"
        super().__init__(root / "cluster", 5, racks=("a", "b", "c"), binary=old, settings={
            **TURNOVER, **SIZES, "auto.create.topics.enable": "false", "leat.remote.url": STORE_URL, "leat.remote.endpoint": self.endpoint,
            "listener.security.protocol.map": "PLAINTEXT:SASL_SSL", "security.inter.broker.protocol": "SSL",
            "ssl.keystore.location": root / "broker.pem", "ssl.truststore.location": self.ca, "leat.peer.secret": PASSWORD * 2,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:admin", "leat.bootstrap.user": f"admin:{PASSWORD}",
        })
        self.lake = root / "lake"
        self.lake.mkdir()
        self.old, self.new, self.common_settings = old, new, self.settings
        self._lock, self._is_closed = threading.Lock(), False
        self.upgraded: set[int] = set()
        self.postgres_ports = {node: free_port() for node in self.nodes}
        create_certificates(root)
        self.renew_certificate()
        self.tls = ssl.create_default_context(cafile=self.ca)
        self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        (root / "admin.properties").write_text(
            f"security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nssl.truststore.type=PEM\nssl.truststore.location={self.ca}\n"
            f'sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="{PASSWORD}";\n')

    def launch(self, node: int) -> None:
        self.binary, self.settings = self.old, self.common_settings
        if node in self.upgraded:
            self.binary, self.settings = self.new, {
                **self.common_settings, **LONG_TIMEOUTS, "leat.connector.allowed.hosts": "127.0.0.1",
                "leat.postgres.listen": f"127.0.0.1:{self.postgres_ports[node]}", "leat.iceberg.url": self.lake,
            }
        with self._lock:
            if self._is_closed:
                raise RuntimeError("the run has ended")
            super().launch(node)

    def close(self) -> None:
        """An action that is still in progress cannot leave a broker behind."""
        with self._lock:
            self._is_closed = True
        super().close()

    def renew_certificate(self) -> None:
        request = ("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=leat -keyout - -CA ca.crt -CAkey ca.key"
                   " -days 90 -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1")
        renewed = self.root / "renewed.pem"
        renewed.write_bytes(subprocess.run(request.split(), cwd=self.root, check=True, capture_output=True).stdout)
        renewed.replace(self.root / "broker.pem")

    def restore(self, point: str) -> None:
        """Replaces the stopped cluster with a new one at the same addresses, in which nothing expires."""
        self.directory = self.root / "restored"
        self.common_settings |= dict.fromkeys(("log.retention.check.interval.ms", "offsets.retention.check.interval.ms"), 86_400_000)
        voters = ",".join(f"{node}@{self._peer_address(node)}" for node in self.nodes)
        for node in self.nodes:
            run_leat("restore", "--from", STORE_URL, "--endpoint", self.endpoint, "--point", point, "--cluster-id", "restored",
                     "--voters", voters, "--node-id", node, "--data-dir", self.directory / f"node-{node}", binary=self.new)
        self.start(*self.nodes)

    def command(self, *words: object, text: str = "") -> str:
        return run_leat(*words, "-b", self.bootstrap, "--command-config", self.root / "admin.properties", text=text, binary=self.new).stdout

    def objects(self, *words: object) -> list[Any]:
        """The output of a command with `--json`."""
        return [json.loads(line) for line in self.command(*words, "--json").splitlines()]

    def set_password(self, user: str, password: str = PASSWORD) -> None:
        self.command("user", "add", user, "--password-file", "-", text=password)

    def client(self, user: str = "app") -> dict[str, Any]:
        """The settings of librdkafka."""
        return {
            "bootstrap.servers": self.bootstrap, "security.protocol": "SASL_SSL", "ssl.ca.location": self.ca, "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": user, "sasl.password": PASSWORD, "logger": logging.getLogger("librdkafka"), "reconnect.backoff.max.ms": 2000,
        }

    def http(self, method: str, path: str, body: object = None, *, user: str = "admin", node: int | None = None) -> str:
        """Sends a request to `node`, or to any broker."""
        headers = {"Content-Type": "application/json", "Authorization": f"Basic {b64encode(f'{user}:{PASSWORD}'.encode()).decode()}"}
        port = self.ports[node or random.choice(self.nodes)].http
        with closing(HTTPSConnection("127.0.0.1", port, timeout=60, context=self.tls)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
        if response.status != 200:
            raise OSError(f"{method} {path} responds with {response.status}: {text}")
        return text

    def sql(self, text: str, user: str = "app") -> list[list[Any]]:
        events = [json.loads(line) for line in self.http("POST", "/v1/sql", {"sql": text}, user=user).splitlines() if line.strip()]
        for error in (event["error"] for event in events if "error" in event):
            raise (Violation if error.get("kind") == "internal" else StatementError)(f"{text}: {error.get('kind')}: {error['message']}")
        return [event["row"] for event in events if "row" in event]

    def metric(self, node: int, name: str) -> float:
        """The sum over all labels."""
        lines = self.http("GET", "/metrics", node=node).splitlines()
        return sum(float(line.rpartition(" ")[2]) for line in lines if line.startswith((f"{name} ", f"{name}{{")))
