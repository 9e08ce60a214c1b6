"""Measures the CPU time of producing and consuming over HTTP, against that of the command line and the broker together."""

import json
import random
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

from ...leat import ANY_PORT, Leat
from ..machine import children_cpu
from ..section import Section

TIMEOUT_S = 600
BATCH, PARTITIONS = 5_000, 4
COMMANDS = ("produce --input records", "produce --input keyed", "consume --json")


def generate(count: int) -> list[tuple[bytes, bytes]]:
    """Returns keys and JSON values."""
    rng = random.Random(0)
    return [
        (b"user_%d" % rng.randrange(10_000),
         f'{{"id":{row},"page":"https://example.com/{rng.randrange(1000)}",'
         f'"amount":{rng.randrange(50_000) / 100},"tags":["new","tag_{rng.randrange(50)}"],"at":{1_700_000_000_000 + row}}}'.encode())
        for row in range(count)]


def request(connection: HTTPConnection, method: str, path: str, body: bytes | None = None) -> bytes:
    connection.request(method, path, body)
    response = connection.getresponse()
    content = response.read()
    if response.status >= 300:
        raise RuntimeError(f"{method} {path}: {content.decode()}")
    return content


def measure_round(broker: Leat, records: list[tuple[bytes, bytes]]) -> dict[str, float]:
    """Returns the CPU seconds of one round: of HTTP by operation, and of the command line by command."""
    # `--input records` takes a value only as a string, so both get it in that form.
    lines = [b'{"key":"%s","value":"%s"}\n' % (key, value.replace(b'"', b'\\"')) for key, value in records]
    seconds = {}

    def cpu_s() -> float:
        return broker.usage().cpu + children_cpu()

    @contextmanager
    def step(name: str) -> Iterator[None]:
        before = cpu_s()
        yield
        seconds[name] = cpu_s() - before

    def run(*arguments: str, stdin: bytes = b"") -> bytes:
        command = [str(broker.binary), *arguments, "-b", broker.bootstrap]
        return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, check=True, timeout=TIMEOUT_S).stdout

    with closing(HTTPConnection(broker.http, timeout=TIMEOUT_S)) as connection:
        for topic in ("http", "cli", "keyed"):
            request(connection, "POST", "/v1/topics", json.dumps({"name": topic, "partition_count": PARTITIONS}).encode())
        with step("produce"):
            for start in range(0, len(lines), BATCH):
                request(connection, "POST", "/v1/topics/http/records", b"".join(lines[start:start + BATCH]))
        with step("consume"):
            counts = [request(connection, "GET", "/v1/topics/http/records").count(b'"offset":')]
    with step("produce --input records"):
        run("produce", "cli", "--input", "records", "--quiet", stdin=b"".join(lines))
    with step("produce --input keyed"):
        run("produce", "keyed", "--input", "keyed", "--quiet", stdin=b"".join(b"%s\t%s\n" % record for record in records))
    with step("consume --json"):
        counts.append(run("consume", "cli", "--json", "--exit").count(b'"offset":'))
    if counts != [len(lines)] * 2:
        raise RuntimeError(f"HTTP and the command line have returned {counts} of {len(lines)} records")
    return seconds


def measure(section: Section) -> None:
    records = generate(section.sizes.http_records)
    for _ in range(section.sizes.rounds):
        with tempfile.TemporaryDirectory(dir=section.directory) as root, Leat(Path(root, "data"), http=ANY_PORT, log_level="warn") as broker:
            seconds = measure_round(broker, records)
        section.record("leat", "cpu_s_per_million", {name: cpu_s / len(records) * 1e6 for name, cpu_s in seconds.items()})
