"""Two streams and a table, in Leat and in DuckDB. Event times ascend, so no row may be late."""

import json
import time
import zlib
from collections import Counter
from random import Random
from typing import Any

import duckdb

from .brokers import Brokers, Row
from .clients import Writer

# Short, so that pauses and outages outlast it.
FUTURE_S = 3
REGIONS = ("north", "south", "east")
CUSTOMERS = 60
# An upper bound, with a batch header of its own.
RECORD_BYTES_MAX = 300
COLUMNS = {
    "orders": "id BIGINT, customer VARCHAR, region VARCHAR, amount BIGINT, ts BIGINT",
    "payments": "id BIGINT, paid BIGINT, ts BIGINT",
    "customers": "customer VARCHAR PRIMARY KEY, tier VARCHAR, credit BIGINT",
}


class Sources:
    def __init__(self, brokers: Brokers, rng: Random, orders_max: int) -> None:
        self.brokers, self.rng, self.writer = brokers, rng, Writer(brokers.bootstrap)
        self.partitions = {name: rng.randint(1, 3) for name in COLUMNS}
        # Changing it moves keys to other partitions.
        self.salt = 0
        self.rows: dict[str, dict[object, Row]] = {name: {} for name in COLUMNS}
        self._is_live, self._time_ms = rng.random() < 0.5, 1_700_000_000_000
        self._database = duckdb.connect(config={"threads": 1})
        for name, columns in COLUMNS.items():
            # The records alone never reach this limit.
            retention = f"retention.bytes={orders_max * RECORD_BYTES_MAX}"
            brokers.command("topic", "create", name, "--partitions", self.partitions[name], "-c", retention, "-c", "segment.bytes=1048576")
            kind, options = ("TABLE", "") if name == "customers" else ("STREAM", f", timestamp='ts', idle='never', future='{FUTURE_S} seconds'")
            brokers.sql(f"CREATE {kind} {name} ({columns}) WITH (kafka_topic='{name}', value_format='JSON'{options});")

    def _send(self, topic: str, key: str, value: Row | None) -> None:
        partition = zlib.crc32(key.encode(), self.salt) % self.partitions[topic]
        self.writer.send(topic, partition, (key.encode(), json.dumps(value).encode() if value else None), self._time_ms)

    def write(self, count: int) -> None:
        """Writes `count` orders, with payments and changes of customers, and waits for the acknowledgements."""
        rng = self.rng
        for _ in range(count):
            self._time_ms = max(self._time_ms, time.time_ns() // 1_000_000) if self._is_live else self._time_ms + rng.randint(1, 100)
            number, customer = len(self.rows["orders"]), f"c{int(rng.random() ** 2 * CUSTOMERS)}"
            order = {"id": number, "customer": customer, "region": rng.choice(REGIONS), "amount": rng.randrange(1000), "ts": self._time_ms}
            self.rows["orders"][number] = order
            self._send("orders", customer, order)
            if rng.random() < 0.4:
                payment = {"id": max(0, number - rng.randrange(150)), "paid": rng.randrange(1000), "ts": self._time_ms}
                self.rows["payments"][number] = payment
                self._send("payments", str(number), payment)
            if rng.random() < 0.3:
                self._change_customer(f"c{rng.randrange(CUSTOMERS)}")
        self.writer.flush()
        # A key that moves must have a later timestamp in its new partition.
        self._time_ms += 1

    def _change_customer(self, customer: str) -> None:
        if self.rng.random() < 0.2:
            self.rows["customers"].pop(customer, None)
            self._send("customers", customer, None)
        else:
            value: Row = {"tier": self.rng.choice("abcd"), "credit": self.rng.randrange(1000)}
            self.rows["customers"][customer] = {"customer": customer, **value}
            self._send("customers", customer, value)

    def close_windows(self) -> None:
        self.brokers.sql("".join(f"ADVANCE {name} TO TIMESTAMP '2100-01-01 00:00:00';" for name in ("orders", "payments")))

    def expected(self, query: str) -> Counter[tuple[Any, ...]]:
        """DuckDB's result over the rows so far."""
        for name, rows in self.rows.items():
            shape = json.dumps([dict(column.split()[:2] for column in COLUMNS[name].split(", "))])
            self._database.execute(
                f"CREATE OR REPLACE TABLE {name} AS SELECT unnest(from_json(?, '{shape}'), recursive := true)", [json.dumps(list(rows.values()))])
        return Counter(self._database.execute(query).fetchall())
