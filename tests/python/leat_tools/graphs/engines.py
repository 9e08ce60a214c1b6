"""The two ways to run a script: in memory, and on brokers."""

import http.client
import json
import select
import subprocess
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path
from random import Random
from typing import Any, Protocol

from ..cluster import Cluster
from ..leat import CommandError
from ..wait import wait_until
from .script import Script
from .sources import Record

# A result row by column name.
Fields = dict[str, Any]


class Failure(Exception):
    """Leat has failed a case. Failures of the same `kind` count as the same while shrinking."""

    def __init__(self, kind: str, details: str) -> None:
        super().__init__(f"{kind}: {details}")
        self.kind = kind


class Interrupted(Failure):
    """A request got no definite response, so it may or may not have taken effect."""

    def __init__(self, details: str) -> None:
        super().__init__("interrupted", details)


class Refused(Failure):
    """A statement has failed, and has not taken effect."""

    def __init__(self, details: str) -> None:
        super().__init__("error", details)


class Engine(Protocol):
    # Whether all results are written by the time that a request returns.
    is_synchronous: bool

    def begin(self, script: Script) -> None: ...

    def sql(self, statement: str, until_end: bool = False) -> list[Fields]:
        """With `until_end`, a push query stops at the end of its sources. In memory it always does."""

    def produce(self, topic: str, records: Sequence[Record]) -> None: ...

    def consume(self, topic: str) -> list[Record]:
        """The records of a topic, in order within each partition."""

    def existing(self, topics: Sequence[str]) -> list[str]:
        """Those of the topics that can be consumed."""

    def end(self, script: Script) -> None: ...

    def close(self) -> None: ...


class InMemory:
    """The example `in_memory_sql` of tests/sql. The case's seed decides how its stages interleave."""

    is_synchronous = True

    def __init__(self, binary: Path, timeout_s: int) -> None:
        self.binary, self.timeout_s = binary, timeout_s
        self.process = self._start()

    def _start(self) -> "subprocess.Popen[str]":
        return subprocess.Popen([self.binary], encoding="utf-8", stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def _request(self, request: Fields) -> Fields:
        assert self.process.stdin and self.process.stdout
        with suppress(BrokenPipeError):
            print(json.dumps(request), file=self.process.stdin, flush=True)
        responds = bool(select.select([self.process.stdout], [], [], self.timeout_s)[0])
        if not (responds and (line := self.process.stdout.readline())):
            self.process.kill()
            message = self.process.communicate()[1].strip()
            self.process = self._start()
            raise Failure("crash", message) if responds else Failure("timeout", f"no response to {str(request)[:200]}")
        response: Fields = json.loads(line)
        if "error" in response:
            raise Refused(f"{response['error']}\n  in {request.get('sql', 'a pipeline')}")
        return response

    def begin(self, script: Script) -> None:
        self._request({"reset": script.seed})

    def functions(self) -> list[str]:
        return list(self._request({"functions": True})["names"])

    def sql(self, statement: str, until_end: bool = False) -> list[Fields]:
        response = self._request({"sql": statement})
        return [dict(zip(response["columns"], row)) for row in response["rows"]]

    def produce(self, topic: str, records: Sequence[Record]) -> None:
        self._request({"topic": topic, "records": records})

    def consume(self, topic: str) -> list[Record]:
        return list(self._request({"consume": topic})["records"])

    def existing(self, topics: Sequence[str]) -> list[str]:
        return list(topics)

    def end(self, script: Script) -> None:
        pass

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()


class Brokers:
    """Sends each statement over HTTP to a random broker, and records through the `leat` command."""

    is_synchronous = False

    def __init__(self, cluster: Cluster, timeout_s: int) -> None:
        self.cluster, self.timeout_s, self.rng = cluster, timeout_s, Random()
        self.http_addresses = [server.http for server in cluster.servers.values()]

    def _connect(self) -> http.client.HTTPConnection:
        for address in self.rng.sample(self.http_addresses, len(self.http_addresses)):
            with suppress(OSError):
                connection = http.client.HTTPConnection(address, timeout=self.timeout_s)
                connection.connect()
                return connection
        raise Interrupted("no broker accepts connections")

    def sql(self, statement: str, until_end: bool = False) -> list[Fields]:
        body = json.dumps({"sql": statement, "until_end": until_end, "settings": {"wait": f"{self.timeout_s // 2} s"}})
        try:
            with closing(self._connect()) as connection:
                connection.request("POST", "/v1/sql", body, {"Content-Type": "application/json"})
                response = connection.getresponse()
                text = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            raise Interrupted(f"{error!r} in {statement}") from None
        if response.status != 200 or not text.endswith("\n"):
            raise Interrupted(f"status {response.status}, {text.strip()}, in {statement}")
        names: list[str] = []
        rows = []
        for event in map(json.loads, text.splitlines()):
            if "error" in event:
                details = f"{event['error']['message']}\n  in {statement}"
                raise Interrupted(details) if event["error"]["kind"] == "retriable" else Refused(details)
            if "is not complete" in event.get("notice", ""):
                raise Interrupted(event["notice"])
            if "columns" in event:
                names = [column["name"] for column in event["columns"]]
            elif "row" in event:
                rows.append(dict(zip(names, event["row"])))
        return rows

    def _command(self, *words: str, input: str = "") -> list[Any]:
        """Runs `leat`, and returns the JSON on each line of its output."""
        try:
            return [json.loads(line) for line in self.cluster.command(*words, "--timeout", self.timeout_s, text=input).splitlines()]
        except CommandError as error:
            raise Interrupted(str(error)) from None

    def produce(self, topic: str, records: Sequence[Record]) -> None:
        lines = "".join(f"{json.dumps(record)}\n" for record in records)
        self._command("produce", topic, "--input", "records", "--keep-partition", "--json", input=lines)

    def consume(self, topic: str) -> list[Record]:
        return self._command("consume", topic, "--until", "latest", "--json")

    def existing(self, topics: Sequence[str]) -> list[str]:
        return [row["name"] for row in self._command("topic", "list", "--internal", "--json") if row["name"] in topics]

    def begin(self, script: Script) -> None:
        pass

    def end(self, script: Script) -> None:
        """Frees what a case has created. It may have stopped at any step, and faults go on."""
        prefix = f"{script.prefix}_"

        def drop() -> bool:
            for row in self.sql("SHOW PIPELINES;"):
                if row["writes"].startswith(prefix) and row["pipeline"] not in script.objects:
                    self.sql(f"TERMINATE {row['pipeline']};")
            self.sql(" ".join(f"DROP {kind} IF EXISTS {name};" for name, kind in reversed(script.objects.items())))
            sides = [f"{output}-{side}" for output in script.outputs for side in ("late", "rejected", "partials")]
            sources = [name.removesuffix("_topic") for name in script.objects if name.endswith("_topic")]
            self._command("topic", "delete", "--if-exists", "--json", *{*sources, *script.outputs, *sides})
            return True

        with suppress(Failure):
            wait_until("the case is dropped", drop, retry_on=Failure, interval_s=0.5)

    def close(self) -> None:
        pass
