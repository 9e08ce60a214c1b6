"""Tests Flink SQL's start positions and exactly-once sinks. The job is stopped with a savepoint,
resumed, killed, and restored from its last checkpoint. CLASSPATH must contain the mini-cluster of
tests/engines, which executes a file of statements."""

import json
import re
import subprocess
import time
import urllib.request
from collections import Counter, defaultdict
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

from checks import Checks, equal
from leat_tools.ports import free_port
from leat_tools.wait import wait_until
from stage import WAIT, Stage
from topics import Topics

START_TIME = datetime(2025, 3, 1)
# Flink uses reflection on encapsulated JDK classes.
JVM = ["java", "-Xmx1G", *(f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in ("lang", "nio", "time", "util"))]
SETTINGS = {
    # There are more readers than partitions. Without the idle timeout, idle readers would hold back
    # the watermark.
    "parallelism.default": "2",
    "table.exec.source.idle-timeout": "1s",
    "execution.checkpointing.interval": "1s",
    # The process waits until the job ends.
    "table.dml-sync": "true",
    "rest.address": "127.0.0.1",
    "rest.bind-address": "127.0.0.1",
}
checks = Checks("flink")
check, name = checks.check, checks.topic
topics = Topics(checks.bootstrap)
written = 0


def table(what: str, columns: str, **options: str) -> str:
    every = {"connector": "kafka", "topic": f"{name}-{what}", "properties.bootstrap.servers": checks.bootstrap, "format": "json"}
    return f"CREATE TABLE {what} ({columns}) WITH ({in_sql({**every, **options})})"


def in_sql(options: dict[str, str]) -> str:
    return ", ".join(f"'{key}' = '{value}'" for key, value in options.items())


ORDERS = table("orders", "id INT, product STRING, amount INT, taken TIMESTAMP(3), WATERMARK FOR taken AS taken - INTERVAL '5' SECOND",
               **{"properties.group.id": name, "scan.startup.mode": "earliest-offset"})
# Flink's default transaction timeout of one hour exceeds the broker's maximum.
ONCE = {"sink.delivery-guarantee": "exactly-once", "properties.transaction.timeout.ms": "60000"}
JOB = [
    ORDERS,
    table("copies", "id INT, amount INT", **ONCE, **{"sink.transactional-id-prefix": f"{name}-copies"}),
    table("sums", "begun TIMESTAMP(3), product STRING, n BIGINT, amount INT", **ONCE, **{"sink.transactional-id-prefix": f"{name}-sums"}),
    """EXECUTE STATEMENT SET BEGIN
    INSERT INTO copies SELECT id, amount FROM orders WHERE amount > 4;
    INSERT INTO sums SELECT window_start, product, COUNT(*), SUM(amount)
        FROM TABLE(TUMBLE(TABLE orders, DESCRIPTOR(taken), INTERVAL '1' HOUR)) GROUP BY window_start, window_end, product;
    END""",
]


def order(i: int) -> dict[str, Any]:
    return {"id": i, "product": f"p{i % 3}", "amount": i % 10, "taken": str(START_TIME + timedelta(minutes=i))}


def write(count: int) -> None:
    """Writes one order per minute of event time."""
    global written
    topics.write(f"{name}-orders", (json.dumps(order(i)) for i in range(written, written + count)))
    written += count


def read(what: str) -> list[dict[str, Any]]:
    return [json.loads(value) for value in topics.read(f"{name}-{what}")]


def call_api(url: str, body: object = None) -> Any:
    """Returns a server's JSON response. Uses POST if there is a body."""
    request = urllib.request.Request(url, data=json.dumps(body).encode() if body else None, headers={"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=WAIT) as response:
        return json.load(response)


with Stage(checks) as stage:
    port = free_port()

    def start(statements: list[str], state: Path | None = None) -> subprocess.Popen[bytes]:
        script = stage.directory / "statements.sql"
        script.write_text("\n--\n".join(statements))
        settings = {**SETTINGS, "rest.bind-port": str(port), "io.tmp.dirs": str(stage.directory),
                    "execution.checkpointing.dir": f"file://{stage.directory}/checkpoints"}
        if state:
            settings["execution.state-recovery.path"] = f"file://{state}"
        return stage.start("flink", *JVM, "Flink", script, *(f"{key}={value}" for key, value in settings.items()))

    def eventually_read(job: subprocess.Popen[bytes], count: int) -> None:
        """Waits until a read_committed consumer sees the first `count` orders."""
        def so() -> bool:
            assert job.poll() is None, f"Flink ended with {job.returncode}"
            return len(read("copies")) >= count // 2

        wait_until(f"{count} orders are copied", so, WAIT)

    def savepoint(job: subprocess.Popen[bytes]) -> Path:
        """Stops the job with a savepoint, through Flink's REST API."""
        jobs = call_api(f"http://127.0.0.1:{port}/jobs")["jobs"]
        call_api(f"http://127.0.0.1:{port}/jobs/{jobs[0]['id']}/stop", {"targetDirectory": f"file://{stage.directory}/savepoints", "drain": False})
        equal(job.wait(WAIT), 0, "how Flink ended")
        return max(stage.directory.glob("savepoints/*/_metadata"), key=lambda file: file.stat().st_mtime).parent

    with check("a job with two exactly-once sinks is stopped with a savepoint"):
        topics.create(1, f"{name}-orders")
        topics.create(2, f"{name}-copies", f"{name}-sums")
        write(2000)
        job = start(JOB)
        eventually_read(job, 2000)
        state = savepoint(job)
    with check("it resumes from the savepoint, and is killed while orders arrive"):
        write(500)
        job = start(JOB, state)
        eventually_read(job, 2500)
        for _ in range(20):
            write(100)
            time.sleep(0.2)
        stage.kill(job)
        write(500)
    with check("it resumes from its last checkpoint: every order and every window appears exactly once"):
        state = max(stage.directory.glob("checkpoints/*/chk-*/_metadata"), key=lambda file: file.stat().st_mtime).parent
        job = start(JOB, state)
        eventually_read(job, written)
        wait_until("the offsets of its group are committed", lambda: topics.committed(name, f"{name}-orders") == written, WAIT)
        savepoint(job)
        orders = [order(i) for i in range(written)]
        equal(Counter(row["id"] for row in read("copies")), Counter(o["id"] for o in orders if o["amount"] > 4), "what is copied")
        # The window of the newest order is open.
        expected: defaultdict[tuple[str, str], list[int]] = defaultdict(list)
        for o in orders[:written // 60 * 60]:
            expected[o["taken"][:13], o["product"]].append(o["amount"])
        equal(Counter((row["begun"][:13], row["product"], row["n"], row["amount"]) for row in read("sums")),
              Counter((*window, len(amounts), sum(amounts)) for window, amounts in expected.items()), "what is summed")
    with check("a source starts at the earliest offset, at an offset, at a time and where its group has committed"):
        first = written
        time.sleep(0.01)
        now_ms = int(time.time() * 1000)
        write(10)
        begins = [
            # Runs before the other queries, which also commit.
            (first, {"scan.startup.mode": "group-offsets"}),
            (0, {"scan.startup.mode": "earliest-offset"}),
            (1234, {"scan.startup.mode": "specific-offsets", "scan.startup.specific-offsets": "partition:0,offset:1234"}),
            (first, {"scan.startup.mode": "timestamp", "scan.startup.timestamp-millis": str(now_ms)}),
        ]
        reader = start([ORDERS, *(f"SELECT id FROM orders /*+ OPTIONS({in_sql({**options, 'scan.bounded.mode': 'latest-offset'})}) */"
                                  for _, options in begins)])
        equal(reader.wait(WAIT), 0, "how Flink ended")
        found = re.findall(r"^(\d)\t\[(\d+)\]$", (stage.directory / "flink.log").read_text(), re.MULTILINE)
        for at, (begin, options) in enumerate(begins, 1):
            equal(sorted(int(i) for statement, i in found if int(statement) == at), list(range(begin, written)), str(options))
checks.finish()
