"""Runs third-party schema registry clients against an open and a secured broker.

SQL writes the sample orders in each format. Each client reads them, and writes its own topics, which
SQL then reads with the columns that it infers. tests/compat/README.md has the details."""

import argparse
import base64
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache
from pathlib import Path

from ..cache import compat_cache, require, virtualenv
from ..java import compile_classes, fetch_jars
from ..leat import ANY_PORT, Leat, require_binary
from ..workspace import COMPAT
from .brokers import SETTINGS, add_users
from .clients import go, npm_install, python_path

SOURCES = COMPAT / "registry"
ORDERS = json.loads((SOURCES / "orders.json").read_text())
TIMEOUT_S = 300
ISSUER, AUDIENCE = "https://issuer.example", "leat"

# The last part of a topic's name, and SQL's name of its format.
FORMATS = {"avro": "AVRO", "protobuf": "PROTOBUF", "json": "JSON_SR"}
COLUMNS = "`id` BIGINT, `item` STRING, `price` DOUBLE, `tags` ARRAY<STRING>, `address` {address}, `placed` TIMESTAMP(3)"
KSQL_COLUMNS = COLUMNS.format(address="STRUCT<`city` STRING>").replace("(3)", "")
FLINK_COLUMNS = COLUMNS.format(address="ROW<`city` STRING>")


@dataclass
class Client:
    # Installs the client, and returns its command.
    install: Callable[[], list[object]]
    # The topics that it writes, by the last part of their names, with their formats.
    topics: dict[str, str]


def python() -> list[object]:
    return [virtualenv("registry-python", SOURCES / "requirements.txt"), "compat_registry.py"]


def javascript() -> list[object]:
    require(node="nodejs", npm="npm")
    return ["node", npm_install("registry") / "compat.js"]


@cache
def java() -> list[object]:
    directory = compat_cache() / "registry-java"
    jars = fetch_jars(directory, SOURCES / "pom.xml")
    sources = [SOURCES / "Registry.java", COMPAT / "java/src/Checks.java", COMPAT / "java/src/Sample.java"]
    classpath = compile_classes(directory / "classes", sources, jars, directory / "libs.stamp", "-encoding", "UTF-8")
    return ["java", "-Xmx256M", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classpath, "Registry"]


CLIENTS = {
    "java": Client(lambda: [*java(), "confluent"], {"avro": "AVRO"}),
    "flink": Client(lambda: [*java(), "flink"], {"avro": "AVRO"}),
    "python": Client(python, FORMATS | {"header": "AVRO"}),
    "javascript": Client(javascript, FORMATS),
    "franz-go": Client(lambda: [go("franz-go", "go"), "--client", "registry"], FORMATS),
}


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def issue_token(jwks: Path, user: str) -> str:
    """Acts as an OAuth issuer: publishes a new key in the file `jwks`, and returns a token that it has signed."""
    require(openssl="openssl")
    key = jwks.with_suffix(".pem")

    def openssl(*arguments: str | Path, data: bytes = b"") -> bytes:
        return subprocess.run(["openssl", *arguments], input=data, capture_output=True, check=True).stdout

    openssl("genrsa", "-out", key, "2048")
    modulus = bytes.fromhex(openssl("rsa", "-in", key, "-noout", "-modulus").decode().partition("=")[2])
    jwks.write_text(json.dumps({"keys": [{"kty": "RSA", "use": "sig", "kid": "compat", "n": base64url(modulus), "e": "AQAB"}]}))
    now = int(time.time())
    claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": user, "iat": now, "exp": now + 3600}
    message = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "compat"}, claims))
    return f"{message}.{base64url(openssl('dgst', '-sha256', '-sign', key, data=message.encode()))}"


class Site:
    """A broker, and what clients need to reach it."""

    def __init__(self, work_dir: Path, is_secured: bool) -> None:
        self.name, self.work_dir, self.is_secured = "secured" if is_secured else "open", work_dir, is_secured
        self.env = {"PYTHONPATH": python_path()}
        self.admin: list[object] = []
        settings: dict[str, object] = dict(SETTINGS)
        if is_secured:
            self.env["COMPAT_TOKEN"] = issue_token(work_dir / "keys.json", "compat")
            settings |= {
                "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
                "sasl.oauthbearer.expected.issuer": ISSUER,
                "sasl.oauthbearer.expected.audience": AUDIENCE,
                "sasl.oauthbearer.jwks.endpoint.url": (work_dir / "keys.json").as_uri(),
            }
        self.broker = Leat(work_dir / "data", http=ANY_PORT, settings=settings, flags=["--secure"] if is_secured else [])

    def prepare(self, topics: list[str]) -> None:
        """Creates the users and the clients' topics, and has pipelines write the orders in each format."""
        self.broker.wait_ready()
        if self.is_secured:
            self.env |= add_users(self.broker.data_dir, self.work_dir)
            self.admin = ["--command-config", self.work_dir / "data-secure/client.properties"]
        scheme = "https" if self.is_secured else "http"
        self.env |= {"BOOTSTRAP": self.broker.bootstrap, "REGISTRY_URL": f"{scheme}://{self.broker.http}"}
        self.leat("topic", "create", "orders", "compat-sql-flink", *topics)
        lines = self.work_dir / "orders.ndjson"
        lines.write_text("".join(f"{json.dumps(order)}\n" for order in ORDERS))
        self.leat("produce", "orders", lines)
        self.sql(
            "SET 'auto.offset.reset' = 'earliest'",
            f"CREATE STREAM orders ({KSQL_COLUMNS}) WITH (kafka_topic='orders', value_format='JSON')",
            *(
                f"CREATE STREAM as_{name} WITH (kafka_topic='compat-sql-{name}', value_format='{value_format}') AS SELECT * FROM orders"
                for name, value_format in FORMATS.items()
            ),
            self.flink_table("as_flink", "compat-sql-flink"),
            "INSERT INTO as_flink SELECT * FROM orders",
        )

    def flink_table(self, name: str, topic: str) -> str:
        options = f"'topic' = '{topic}', 'format' = 'avro-confluent', 'avro-confluent.url' = '{self.env['REGISTRY_URL']}'"
        return f"CREATE TABLE {name} ({FLINK_COLUMNS}) WITH ('connector' = 'kafka', {options})"

    def leat(self, *arguments: object) -> str:
        return self.broker.command(*arguments, *self.admin)

    def sql(self, *statements: str) -> str:
        return self.leat("sql", "--http", self.broker.http, "--output", "json", "-e", "; ".join(statements))

    def run(self, name: str, command: list[object]) -> list[str]:
        """Runs a client, then reads its topics with SQL. Returns one line per check."""
        argv, env = [str(word) for word in command], os.environ | self.env
        try:
            result = subprocess.run(argv, cwd=SOURCES, env=env, capture_output=True, text=True, timeout=TIMEOUT_S)
        except subprocess.TimeoutExpired:
            return [f"FAIL the program has not finished in {TIMEOUT_S} s"]
        lines = [line for line in result.stdout.splitlines() if line.startswith(("ok ", "FAIL "))]
        if not result.stdout.endswith(" 0 failed\n") or result.returncode != 0:
            lines.append(f"FAIL the program has exited with status {result.returncode}\n{result.stderr[-3000:]}".rstrip())
        return lines + [self.check_topic(name, suffix, value_format) for suffix, value_format in CLIENTS[name].topics.items()]

    def check_topic(self, client: str, suffix: str, value_format: str) -> str:
        topic, stream, check = f"compat-{client}-{suffix}", f"{client}_{suffix}".replace("-", "_"), f"{suffix}: SQL reads what it wrote"
        create = f"CREATE STREAM {stream} WITH (kafka_topic='{topic}', value_format='{value_format}')"
        try:
            self.sql(self.flink_table(stream, topic) if client == "flink" else create)
            # A query of a table in Flink's dialect is continuous by default.
            output = self.sql("SET 'execution.runtime-mode' = 'batch'", f"SELECT * FROM {stream}")
        except RuntimeError as error:
            return f"FAIL {check}: {error}"
        orders = [json.loads(line, object_hook=normalize) for line in output.splitlines()]
        return f"ok   {check}" if orders == ORDERS else f"FAIL {check}: the rows are {orders}"


def normalize(row: dict[str, object]) -> dict[str, object]:
    """Converts an object of SQL's output to its form in orders.json."""
    row = {name.lower(): value for name, value in row.items()}
    if isinstance(placed := row.get("placed"), str):
        row["placed"] = round(datetime.fromisoformat(placed).replace(tzinfo=UTC).timestamp() * 1000)
    return row


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("clients", nargs="*", metavar="CLIENT", help=f"any of {', '.join(CLIENTS)}; the default is all")
    names = parser.parse_args().clients or list(CLIENTS)
    if unknown := set(names) - set(CLIENTS):
        parser.error(f"unknown clients: {', '.join(sorted(unknown))}")
    require_binary()
    commands = {name: CLIENTS[name].install() for name in names}
    topics = [f"compat-{name}-{suffix}" for name in names for suffix in CLIENTS[name].topics]
    lines: list[str] = []
    with ExitStack() as stack:
        sites = []
        for is_secured in (False, True):
            sites.append(Site(Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="leat-registry-"))), is_secured))
            stack.callback(sites[-1].broker.stop, timeout_s=10)
        pool = stack.enter_context(ThreadPoolExecutor(int(os.environ.get("LEAT_COMPAT_JOBS", 4))))
        list(pool.map(lambda site: site.prepare(topics), sites))
        runs = {f"{name}, {site.name}": pool.submit(site.run, name, commands[name]) for name in names for site in sites}
        for title, run in runs.items():
            print(f"== {title}", *run.result(), sep="\n", flush=True)
            lines += run.result()
    failed = sum(line.startswith("FAIL") for line in lines)
    print(f"{len(lines) - failed} passed, {failed} failed")
    return 1 if failed else 0
