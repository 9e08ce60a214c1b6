"""Short-lived tenants, each with a user, ACLs, a topic, a producer, a group, schemas and a pipeline. No name is used twice,
so whatever the brokers keep of them accumulates. Their groups and transactional ids are left to expire."""

import json

from confluent_kafka import TopicPartition

from ..sql_client import StatementError
from .model import Violation, expect
from .workload import REQUEST_TIMEOUT_S, Workload, eventually, poll, retry

ROWS = 6


class Tenants(Workload):
    interval_s = 25
    count = 0

    def step(self) -> None:
        self.count += 1
        name, command, sql = f"tenant{self.count:06}", self.brokers.command, self.brokers.sql
        retry(self.brokers.set_password, name)
        retry(command, "acl", "add", name, "--allow", "all", "--topic", f"{name}*", "--group", name, "--transactional-id", name)
        self.create_topic(name, 1, "retention.ms=-1", f"remote.storage.enable={self.rng.choice(('true', 'false'))}")
        self.declare(f"CREATE STREAM {name} (id INT, amount INT) WITH (kafka_topic='{name}', value_format='JSON')", name)
        self.declare(f"CREATE TABLE {name}_max AS SELECT id, MAX(amount) AS amount FROM {name} GROUP BY id", name)
        retry(command, "topic", "alter", name, "--partitions", 2, applied=("already", "INVALID_PARTITIONS"))
        retry(self._produce, name)
        retry(self._consume, name)
        eventually(f"{name}_max", lambda: sorted(sql(f"SELECT id, amount FROM {name}_max", name)), [[id, self.count] for id in range(ROWS)])
        eventually(f"{name} reads the topic of another user", lambda: self._access(name), "denied")
        self.checked()
        retry(self.brokers.set_password, name, "a-rotated-password")
        eventually(f"{name} uses its former password", lambda: self._access(name), "unauthenticated")
        retry(sql, f"DROP TABLE IF EXISTS {name}_max DELETE TOPIC")
        retry(sql, f"DROP STREAM IF EXISTS {name}")
        self._use_schemas(name)
        retry(command, "topic", "delete", name, applied=("not exist",))
        retry(command, "acl", "remove", name, applied=("no ACL",))
        retry(command, "user", "remove", name, applied=("not exist",))

    def _use_schemas(self, name: str) -> None:
        """Soon the registry is full, and has to erase these."""
        for number in range(3):
            path, schema = f"/subjects/{name}{number}-value", {"type": "record", "name": f"{name}{number}", "fields": []}
            retry(self.brokers.http, "POST", f"{path}/versions", {"schema": json.dumps(schema)})
            for query in ("", "?permanent=true"):
                retry(self.brokers.http, "DELETE", path + query, applied=("responds with 404",))

    def _produce(self, name: str) -> None:
        with self.clients:
            producer = self.producer({"sasl.username": name, "transactional.id": name})
            producer.init_transactions(REQUEST_TIMEOUT_S)
            producer.begin_transaction()
            for id in range(ROWS):
                producer.produce(name, json.dumps({"id": id, "amount": self.count}), partition=id % 2)
            producer.commit_transaction(REQUEST_TIMEOUT_S)

    def _consume(self, name: str) -> None:
        with self.clients:
            consumer = self.consumer({"sasl.username": name, "group.id": name, "auto.offset.reset": "earliest",
                                      "group.protocol": self.rng.choice(("classic", "consumer"))})
            consumer.subscribe([name])
            missing, messages = set(range(ROWS)), poll(consumer, REQUEST_TIMEOUT_S)
            while missing:
                row = json.loads(next(messages).value())
                expect(f"the amount in {name}", row["amount"], self.count)
                missing.discard(row["id"])
            # At offset 0, so that another attempt reads the rows again.
            consumer.commit(offsets=[TopicPartition(name, 0, 0)], asynchronous=False)
        self.checked()

    def _access(self, name: str) -> str:
        try:
            self.brokers.sql("SELECT id FROM events LIMIT 1", name)
        except (StatementError, OSError) as error:
            if "responds with 401" in str(error):
                return "unauthenticated"
            # A user is not shown what it cannot describe.
            if "there is no stream or table 'events'" in str(error):
                return "denied"
            raise
        raise Violation(f"{name} has read a topic without permission")
