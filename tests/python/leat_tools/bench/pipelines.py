"""Drives the pipelines of a Leat broker through the `leat` program."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ..leat import Leat
from ..wait import wait_until
from ..workspace import release_dir
from .leat_peer import HTTP, LeatPeer
from .machine import run_client

PARTITIONS = 4
# Of waits whose duration is measured.
TIMEOUT_S, POLL_S = 240, 0.02
# Leat's default. Pipelines read only synced records, and a relaxed topic is synced only
# occasionally.
SYNCED = {"log.flush.interval.messages": 1}
# Record timestamps are event times from years ago, so retention is disabled.
INFINITE_RETENTION = {"log.retention.ms": -1}
STREAM = ("CREATE STREAM {0} (id BIGINT, userid VARCHAR, pageid VARCHAR, amount DOUBLE, referrer VARCHAR, at BIGINT) WITH "
          "(kafka_topic='{0}', value_format='JSON', timestamp='at', idle='never', future='never');")


def topic(broker, name, partitions=PARTITIONS):
    run_client([release_dir() / "leat", "topic", "create", name, "--partitions", partitions, "-b", broker.bootstrap], cpu=None)


def fill(broker, name, rows, keys):
    topic(broker, name)
    run_client([release_dir() / "windows", "fill", name, "-b", broker.bootstrap, "-n", rows, "--keys", keys])


def sql(text, *words):
    done = run_client([release_dir() / "leat", "sql", "--http", HTTP, "-o", "json", *words, "-e", text])
    return [json.loads(line) for line in done.out.splitlines() if line.startswith("{")]


def stages(table):
    return [row for row in sql(f"DESCRIBE {table} EXTENDED;") if "stage" in row]


def settled(table):
    """Whether a pipeline has processed all input after an ADVANCE."""
    each = stages(table)
    return bool(each) and all(row["watermark"].startswith("2100-") and int(row["lag"]) == 0 for row in each)


def drop(table):
    run_client([release_dir() / "leat", "sql", "--http", HTTP, "-e", f"DROP TABLE {table} DELETE TOPIC;"])


@contextmanager
def running_leat(directory: Path) -> Iterator[tuple[LeatPeer, Leat]]:
    broker = LeatPeer(directory, http=HTTP)
    with broker.start(settings={**SYNCED, **INFINITE_RETENTION}) as server:
        wait_until("Leat serves", lambda: is_serving(broker, server))
        yield broker, server
        server.stop()


def is_serving(broker, server):
    server.check()
    listed = subprocess.run([release_dir() / "leat", "topic", "list", "-b", broker.bootstrap], capture_output=True)
    return listed.returncode == 0
