"""Tests Spark: batch queries, and a streaming count (spark_app.py) that is killed."""

import json
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

from checks import Checks, equal
from leat_tools.wait import wait_until
from pyspark.sql import functions as f
from spark_app import session
from stage import WAIT, Stage
from topics import Topics

EVENTS = 6000
START_TIME = datetime(2025, 3, 1, 6, tzinfo=UTC)
WINDOW_S = 300
checks = Checks("spark")
check, name = checks.check, checks.topic
topics = Topics(checks.bootstrap)
expected: dict[tuple[int, str], tuple[int, int]] = {}  # (count, sum) by window start and page


def events() -> Iterator[str]:
    """One event every two seconds. Every tenth is 20 s late, which is within the watermark
    delay."""
    for i in range(EVENTS):
        at = START_TIME + timedelta(seconds=2 * i - (20 if i % 10 == 7 else 0))
        page, amount = f"page-{i % 7 % 3}", i % 13
        window = int(at.timestamp()) // WINDOW_S * WINDOW_S
        n, total = expected.get((window, page), (0, 0))
        expected[window, page] = n + 1, total + amount
        yield json.dumps({"at": at.isoformat(), "page": page, "amount": amount})
    # A window closes once there is a later event.
    yield json.dumps({"at": (START_TIME + timedelta(days=1)).isoformat(), "page": "last", "amount": 0})


def results(topic: str) -> Counter[tuple[int, str, int, int]]:
    rows = (json.loads(value) for value in topics.read(f"{name}-{topic}"))
    return Counter((row["begun"], row["page"], row["n"], row["amount"]) for row in rows)


with Stage(checks) as stage:
    def start() -> subprocess.Popen[bytes]:
        return stage.start("application", sys.executable, "-B", Path(__file__).with_name("spark_app.py"),
                           checks.bootstrap, name, str(stage.directory / "checkpoint"))

    def arrived(count: int) -> None:
        def so() -> bool:
            assert application.poll() is None, f"the application ended with {application.returncode}"
            return results("once").total() >= count

        wait_until(f"{count} results", so, WAIT)

    with check("a stream is counted by windows, and the application is killed while it writes them"):
        topics.create(3, f"{name}-events", f"{name}-sink", f"{name}-once")
        topics.create(1, f"{name}-batches")
        topics.write(f"{name}-events", events())
        application = start()
        arrived(1)
        stage.kill(application)
        assert results("once").total() < len(expected), "it was done when it was killed"
    with check("it resumes from its checkpoint: every window is counted correctly, and appears exactly once"):
        application = start()
        arrived(len(expected))
        stage.kill(application)
        equal(results("once"), Counter({(*window, *counted): 1 for window, counted in expected.items()}), "what is counted")
    with check("Spark's own sink has every window at least once, and nothing else"):
        equal(set(results("sink")), set(results("once")))

    with check("a batch is written with keys, headers and partitions, and read by offset and by time"):
        topics.create(3, f"{name}-batch")
        spark = session()
        (spark.range(999).coalesce(1)
         .select(f.col("id").cast("string").alias("key"), f.col("id").cast("string").alias("value"),
                 f.array(f.struct(f.lit("h").alias("key"), f.lit(b"x").alias("value"))).alias("headers"),
                 (f.col("id") % 3).cast("int").alias("partition"))
         .write.format("kafka").option("kafka.bootstrap.servers", checks.bootstrap).option("topic", f"{name}-batch")
         .option("kafka.compression.type", "zstd").save())

        def read(**options: str) -> list[int]:
            rows = (spark.read.format("kafka").option("kafka.bootstrap.servers", checks.bootstrap).option("subscribe", f"{name}-batch")
                    .option("includeHeaders", "true").options(**options).load().collect())
            for row in rows:
                equal((row.key, int(row.value) % 3, row.headers[0].value), (row.value, row.partition, b"x"))
            return sorted(int(row.value) for row in rows)

        equal(read(), list(range(999)))
        offsets = {"startingOffsets": {"0": 10, "1": -2, "2": 300}, "endingOffsets": {"0": 20, "1": 5, "2": -1}}
        part = read(**{end: json.dumps({f"{name}-batch": at}) for end, at in offsets.items()})
        equal(part, sorted([*range(30, 60, 3), *range(1, 16, 3), *range(902, 999, 3)]), "what is between these offsets")
        equal(read(startingTimestamp="0"), list(range(999)))
        spark.stop()
checks.finish()
