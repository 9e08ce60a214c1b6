"""An Avro topic whose schema keeps changing: fields are added, removed and reordered, and old versions are deleted."""

import io
import json
from collections import deque
from random import Random
from typing import Any

import fastavro

from .model import LANES, amount, expect
from .workload import Workload, retry, send

# A version is deleted only after its records have expired.
RECORDS_PER_VERSION, VERSIONS = 10, 12
# The registry cannot erase the schemas of a pipeline's topic, so they recur within the limit of one subject.
SCHEMAS = 15


class Evolving(Workload):
    end = 0

    def create(self) -> None:
        self.subject, self.versions = f"/subjects/{self.name}-value", deque[int]()
        self.create_topic(self.name, LANES)
        self._evolve()
        self.declare(f"CREATE STREAM {self.name} (id BIGINT, amount BIGINT) WITH (kafka_topic='{self.name}', value_format='AVRO')")

    def connect(self) -> None:
        self.writer = self.producer()

    def step(self) -> None:
        value = io.BytesIO()
        fastavro.schemaless_writer(value, self.schema, {"id": self.end, "amount": amount(self.end)})
        send(self.writer, self.name, [{"value": self.schema_id.to_bytes(5) + value.getvalue(), "partition": self.end % LANES}])
        self.end += 1
        if self.end % RECORDS_PER_VERSION == 0:
            self._evolve()
        if self.end % 5 == 0:
            self._check_registry()

    def mark(self) -> None:
        self.marked = self.end

    def check_restored(self) -> None:
        self.end = self.marked

    def _check_registry(self) -> None:
        expect("the schema", json.loads(self._request("GET", f"/schemas/ids/{self.schema_id}")["schema"]), self.schema)
        expect("the versions", self._request("GET", f"{self.subject}/versions"), list(self.versions))
        self.checked()

    def _evolve(self) -> None:
        rng = Random(number := self.end // RECORDS_PER_VERSION % SCHEMAS)
        kind, default = rng.choice((("string", "text"), ("double", 0.5), (["null", "long"], None), ({"type": "array", "items": "int"}, [1])))
        fields = [{"name": "id", "type": "long"}, {"name": "amount", "type": "long"}, {"name": f"f{number}", "type": kind, "default": default}]
        self.schema = {"type": "record", "name": "Reading", "fields": rng.sample(fields, len(fields))}
        # Another subject keeps its id while it is deleted here.
        self._request("POST", f"/subjects/all-{self.name}/versions", {"schema": json.dumps(self.schema)})
        self.schema_id: int = self._request("POST", f"{self.subject}/versions", {"schema": json.dumps(self.schema)})["id"]
        self.versions.append(self.end // RECORDS_PER_VERSION + 1)
        if len(self.versions) > VERSIONS:
            path = f"{self.subject}/versions/{self.versions.popleft()}"
            for query in ("", "?permanent=true"):
                retry(self.brokers.http, "DELETE", path + query, applied=("responds with 404",))

    def _request(self, method: str, path: str, body: object = None) -> Any:
        return json.loads(retry(self.brokers.http, method, path, body))
