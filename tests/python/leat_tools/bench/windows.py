"""Measures windows in Leat, and in Kafka Streams and Flink SQL over the same rows in Apache Kafka.

Each figure is the difference between a large and a small run, which cancels out process startup:
wall-clock seconds, and CPU seconds of the computing process on one core. For Leat that is the whole
broker, which reads, merges and writes. For the others it excludes the broker that they read
from."""

import shutil
import tempfile
import time
from pathlib import Path

from ..java import flink_classpath, streams_classpath
from ..wait import wait_until
from . import clusters
from .kafka import RESOURCES, VERSION, KafkaPeer
from .machine import CLIENT_CPU, cache_dir, log_progress, run_client
from .pipelines import (
    INFINITE_RETENTION,
    PARTITIONS,
    POLL_S,
    STREAM,
    SYNCED,
    TIMEOUT_S,
    drop,
    fill,
    is_serving,
    running_leat,
    settled,
    sql,
    stages,
    topic,
)

SUMS = "userid, COUNT(*) AS n, SUM(amount) AS total FROM {} WINDOW"
TUMBLING = f"{SUMS} TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 1 SECOND) GROUP BY userid EMIT FINAL"
# Name: number of users, statement. The dense shapes have 133 rows per user and second.
SHAPES = {
    "tumbling, 1,000 keys": (1000, TUMBLING),
    "tumbling, 1,000 keys, EMIT CHANGES": (1000, TUMBLING.replace("FINAL", "CHANGES")),
    "session of 30 s, 1,000 keys": (1000, f"{SUMS} SESSION (30 SECONDS, GRACE PERIOD 1 SECOND) GROUP BY userid EMIT FINAL"),
    "tumbling, a minute, 15 keys": (15, TUMBLING),
    "hopping, 60 slices, 15 keys": (15, f"{SUMS} HOPPING (SIZE 1 MINUTE, ADVANCE BY 1 SECOND, GRACE PERIOD 1 SECOND) "
                                        "GROUP BY userid EMIT FINAL"),
    "COUNT(DISTINCT userid) on 100 pages": (1000, "pageid, COUNT(DISTINCT userid) AS n FROM {} WINDOW TUMBLING (SIZE 1 MINUTE, "
                                                  "GRACE PERIOD 1 SECOND) GROUP BY pageid EMIT FINAL"),
    "APPROX_COUNT_DISTINCT(userid) on 100 pages": (1000, "pageid, APPROX_COUNT_DISTINCT(userid) AS n FROM {} WINDOW TUMBLING "
                                                         "(SIZE 1 MINUTE, GRACE PERIOD 1 SECOND) GROUP BY pageid EMIT FINAL"),
    "tumbling, an hour, 1,000,000 keys": (1_000_000, TUMBLING.replace("1 MINUTE", "1 HOUR")),
}
FLINK = """CREATE TABLE rows_in (userid STRING, amount DOUBLE, `at` BIGINT, ts AS TO_TIMESTAMP_LTZ(`at`, 3),
  WATERMARK FOR ts AS ts - INTERVAL '1' SECOND) WITH ('connector' = 'kafka', 'topic' = '{topic}', 'format' = 'json',
  'properties.bootstrap.servers' = '{bootstrap}', 'scan.startup.mode' = 'earliest-offset', 'scan.bounded.mode' = 'latest-offset')
--
CREATE TABLE results (started TIMESTAMP(3), userid STRING, n BIGINT, total DOUBLE) WITH ('connector' = 'kafka', 'topic' = '{results}',
  'properties.bootstrap.servers' = '{bootstrap}', 'format' = 'json')
--
INSERT INTO results SELECT window_start, userid, COUNT(*), SUM(amount)
FROM TABLE(TUMBLE(TABLE rows_in, DESCRIPTOR(ts), INTERVAL '1' MINUTE)) GROUP BY window_start, window_end, userid"""


class Measured:
    """Rows, seconds and CPU seconds of a run."""

    def __init__(self, rows, seconds, cpu):
        self.rows, self.seconds, self.cpu = rows, seconds, cpu

    def __str__(self):
        return f"{self.rows:,} rows in {self.seconds:.2f} s, {self.cpu:.2f} CPU s;"

    def since(self, other):
        rows, seconds, cpu = self.rows - other.rows, self.seconds - other.seconds, self.cpu - other.cpu
        return {"rows_per_s": rows / seconds, "cpu_s_per_million": cpu / rows * 1e6}


def few_and_many(broker, run, sizes, keys, warm=False):
    """Calls `run(topic, rows)` on a small topic and then a large one. `warm` adds a warm-up run in
    the measured process."""
    few, many = "events_few", "events_many"
    fill(broker, few, sizes.small_run_rows, keys)
    fill(broker, many, sizes.large_run_rows, keys)
    if warm:
        run(few, sizes.small_run_rows)
    one, other = run(few, sizes.small_run_rows), run(many, sizes.large_run_rows)
    log_progress(f"  {one} {other}")
    return other.since(one)


# Leat


def pipeline(cpu, select, source, rows):
    """Measures from the statement until its last window is in the output topic. `cpu` returns the
    brokers' CPU time."""
    table = f"{source}_out"
    sql(STREAM.format(source).replace("CREATE", "CREATE OR REPLACE", 1))
    before, started = cpu(), time.monotonic()
    sql(f"CREATE TABLE {table} WITH (partitions={PARTITIONS}) AS SELECT {select.format(source)}; "
        f"ADVANCE {source} TO TIMESTAMP '2100-01-01 00:00:00';")
    wait_until(f"{table} finishes", lambda: settled(table), TIMEOUT_S, interval_s=POLL_S)
    measured = Measured(rows, time.monotonic() - started, cpu() - before)
    applied = sum(int(row["applied"]) for row in stages(table) if row["stage"] == "source")
    if applied != rows:
        raise RuntimeError(f"{applied} of {rows} rows were applied")
    drop(table)
    return measured


def shape(sizes, directory, name):
    keys, select = SHAPES[name]
    with running_leat(directory) as (broker, server):
        return few_and_many(broker, lambda source, rows: pipeline(lambda: server.usage().cpu, select, source, rows), sizes, keys, True)


def replicated(sizes, directory):
    """Measures the first shape with three replicas per topic, and the CPU time of all three
    brokers."""
    keys, select = SHAPES[BASE]
    with clusters.running(clusters.LeatCluster, {**SYNCED, **INFINITE_RETENTION}, directory) as cluster:
        return few_and_many(cluster, lambda source, rows: pipeline(lambda: clusters.cpu(cluster), select, source, rows), sizes, keys, True)


# Peers


def java(classpath, *words):
    # Flink uses reflection on JDK classes that Java 17 encapsulates.
    opened = [word for of in ("java.util", "java.lang", "java.time", "java.nio")
              for word in ("--add-opens", f"java.base/{of}=ALL-UNNAMED")]
    return run_client(["java", "-Xmx2G", "-Xms2G", *opened, "-cp", classpath, *words], CLIENT_CPU)


def streams(sizes, kafka, directory, *words):
    """Runs both sizes in one process, because unpacking RocksDB's library takes a varying number of
    seconds."""
    fill(kafka, "events", sizes.large_run_rows, 1000)
    topic(kafka, "streams")
    done = java(streams_classpath(RESOURCES / "StreamsLoad.java", VERSION), "StreamsLoad", kafka.bootstrap, "events", "streams", sizes.small_run_rows,
                sizes.large_run_rows, directory / "state", *words)
    few, many = (Measured(*map(float, line.split())) for line in done.out.splitlines()[-2:])
    return many.since(few)


def flink(sizes, kafka, directory):
    def run(source, rows):
        topic(kafka, f"{source}-flink")
        script = directory / "flink.sql"
        script.write_text(FLINK.format(topic=source, results=f"{source}-flink", bootstrap=kafka.bootstrap))
        done = java(flink_classpath(), "Flink", script, f"io.tmp.dirs={directory}", "pipeline.object-reuse=true")
        return Measured(rows, done.seconds, done.cpu)

    return few_and_many(kafka, run, sizes, 1000)


def peer(sizes, directory, run, *words):
    kafka = KafkaPeer(directory)
    server = kafka.start(settings=INFINITE_RETENTION)
    try:
        wait_until("Kafka serves", lambda: is_serving(kafka, server))
        return run(sizes, kafka, directory, *words)
    finally:
        server.stop(kill=True)


BASE = "tumbling, 1,000 keys"
MEASUREMENTS = {
    BASE: None,
    "replicated": replicated,
    "streams": lambda sizes, directory: peer(sizes, directory, streams),
    "streams-memory": lambda sizes, directory: peer(sizes, directory, streams, "memory"),
    "flink": lambda sizes, directory: peer(sizes, directory, flink),
    **{name: lambda sizes, directory, name=name: shape(sizes, directory, name) for name in SHAPES},
}
TITLES = {"replicated": "the first with three replicas, all three brokers", "streams": f"the first by Kafka Streams {VERSION}, RocksDB",
          "streams-memory": f"the first by Kafka Streams {VERSION}, stores in memory", "flink": "the first by Flink SQL 2.2.1, no checkpoints"}


def measured(measurement, sizes):
    """Runs one measurement in a temporary directory."""
    directory = Path(tempfile.mkdtemp(prefix="sql-", dir=cache_dir()))
    try:
        found = MEASUREMENTS[measurement](sizes, directory)
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    log_progress(f"{measurement}: {found}")
    return found
