"""SQL clients for the comparisons: one for a temporary broker, and one for the in-memory engine."""

import datetime
import http.client
import json
import subprocess
import tempfile
from pathlib import Path

from .leat import ANY_PORT, Leat
from .wait import TIMEOUT_S, Timeout, wait_until
from .workspace import target_dir


class StatementError(Exception):
    """Leat rejected a statement."""


def millis(value):
    """Converts a window bound to epoch milliseconds. Flink's bounds are UTC strings."""
    if isinstance(value, int):
        return value
    at = datetime.datetime.fromisoformat(value).replace(tzinfo=datetime.timezone.utc)
    return (at - datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc)) // datetime.timedelta(milliseconds=1)


class BrokerClient:
    """Starts a broker in a temporary directory. Sends statements over HTTP, and records through `leat`."""

    def __init__(self, settings: dict[str, object] | None = None) -> None:
        self.directory = tempfile.TemporaryDirectory(prefix="leat-sql-")
        settings = {"leat.pipeline.flush.rows": 20, **(settings or {})}
        data_dir = Path(self.directory.name, "data")
        self.broker = Leat(data_dir, http=ANY_PORT, settings=settings, log_level="warn").wait_ready()
        self.bootstrap, self.command = self.broker.bootstrap, self.broker.command
        self.http = http.client.HTTPConnection(self.broker.http, timeout=TIMEOUT_S)

    def stop(self) -> None:
        self.http.close()
        self.broker.stop()
        self.directory.cleanup()

    def sql(self, text, until_end=False):
        """Runs statements, and returns their rows and notices."""
        body = json.dumps({"sql": text, "until_end": until_end})
        self.http.request("POST", "/v1/sql", body, {"Content-Type": "application/json"})
        response = self.http.getresponse().read().decode()
        rows, notices = [], []
        for line in response.splitlines():
            event = json.loads(line)
            if "error" in event:
                raise StatementError(event["error"])
            if "row" in event:
                rows.append(event["row"])
            if "notice" in event:
                notices.append(event["notice"])
        return rows, notices

    def produce(self, topic, records, compression):
        """Produces records, in order, to the partitions that they name."""
        lines = "".join(json.dumps(record) + "\n" for record in records)
        self.command("produce", topic, "--input", "records", "--keep-partition", "-q", "-z", compression, text=lines)

    def consume(self, topic):
        """Returns a topic's records, in offset order within each partition."""
        return [json.loads(line) for line in self.command("consume", topic, "--until", "latest", "--json").splitlines()]

    def settle(self, table):
        """Waits until a table's pipeline has processed all records and the ADVANCE after them."""
        def is_settled() -> bool:
            stages = [row for row in self.sql(f"DESCRIBE {table} EXTENDED;")[0] if len(row) > 6]
            return bool(stages) and all(row[2].startswith("2100-") and row[4] in (0, "0") for row in stages)

        try:
            wait_until(lambda: self.sql(f"DESCRIBE {table} EXTENDED;")[0], is_settled)
        except Timeout as timeout:
            raise StatementError(f"{table} did not finish: {timeout}") from None


class InMemoryClient:
    """Leat's SQL without a broker, through the example `in_memory_sql` of tests/sql. Requests complete
    synchronously."""

    def __init__(self) -> None:
        binary = target_dir() / "debug/examples/in_memory_sql"
        self.process = subprocess.Popen([binary], text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def stop(self):
        self.process.stdin.close()
        self.process.wait(TIMEOUT_S)

    def request(self, **fields):
        self.process.stdin.write(json.dumps(fields) + "\n")
        self.process.stdin.flush()
        response = json.loads(self.process.stdout.readline())
        if "error" in response:
            raise StatementError(response["error"])
        return response

    def sql(self, text, until_end=False):
        response = self.request(sql=text)
        return response["rows"], response["notices"]

    def produce(self, topic, records, compression):
        self.request(topic=topic, records=records)

    def consume(self, topic):
        return self.request(consume=topic)["records"]

    def settle(self, table):
        pass
