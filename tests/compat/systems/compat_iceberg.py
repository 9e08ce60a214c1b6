"""Tests Iceberg's Kafka Connect sink. Its worker is killed under load, and the table must have
every row once. CLASSPATH must contain Connect, and PLUGINS the sink. pyiceberg reads the table."""

import json
import os
from collections import Counter

from checks import Checks, equal
from leat_tools.wait import wait_until
from pyiceberg.table import StaticTable
from stage import WAIT, Stage
from topics import Topics
from worker import PACKAGE, Worker

checks = Checks("iceberg")
check, name = checks.check, checks.topic
topics = Topics(checks.bootstrap)
SETTINGS = {
    "value.converter": f"{PACKAGE}.json.JsonConverter",
    "value.converter.schemas.enable": "false",
    "plugin.path": os.environ["PLUGINS"],
}

with Stage(checks) as stage:
    def write(first: int, last: int) -> None:
        topics.write(name, (json.dumps({"id": i, "product": f"product {i % 7}", "amount": i % 10}) for i in range(first, last)))

    def start(number: int) -> Worker:
        worker = Worker(stage, number, SETTINGS)
        wait_until("the worker serves", worker.serves, WAIT)
        return worker

    def rows() -> list[tuple[int, str, int]]:
        """Returns the rows of the table's latest snapshot."""
        versions = list(stage.directory.glob("warehouse/shop/orders/metadata/v*.metadata.json"))
        if not versions:
            return []
        newest = max(versions, key=lambda file: int(file.name[1:].split(".")[0]))
        found = StaticTable.from_metadata(f"file://{newest}").scan().to_arrow().to_pylist()
        return [(row["id"], row["product"], row["amount"]) for row in found]

    def arrived(count: int) -> None:
        wait_until(f"{count} rows", lambda: len(rows()) >= count, WAIT)
        equal(Counter(rows()), Counter((i, f"product {i % 7}", i % 10) for i in range(count)), "what the table has")

    with check("the sink creates a table, which gets every record of a topic"):
        # The sink does not create its control topic.
        topics.create(3, name, f"{name}-control")
        write(0, 2000)
        worker = start(1)
        connector = {
            "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector",
            "tasks.max": 2,
            "topics": name,
            "iceberg.tables": "shop.orders",
            "iceberg.tables.auto-create-enabled": "true",
            "iceberg.catalog.type": "hadoop",
            "iceberg.catalog.warehouse": f"file://{stage.directory}/warehouse",
            "iceberg.control.topic": f"{name}-control",
            "iceberg.control.commit.interval-ms": 2000,
            "iceberg.control.commit.timeout-ms": 5000,
        }
        wait_until("the sink is created", lambda: worker.call_api(f"/connectors/{name}/config", "PUT", connector), WAIT)
        arrived(2000)
    with check("the worker is killed while records arrive: a new one resumes, and the table has every row once"):
        for first in range(2000, 5000, 100):
            write(first, first + 100)
        worker.kill()
        write(5000, 6000)
        worker = start(2)
        arrived(6000)
checks.finish()
