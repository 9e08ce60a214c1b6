"""The statements of a query, and the form in which its results are compared."""

import json
import re
from collections import Counter
from decimal import Decimal
from pathlib import Path
from string import Template

from ...workspace import ROOT
from .generator import Input
from .reference import REFERENCES

DIRECTORY = ROOT / "bench/nexmark"
ALL_NAMES = sorted((path.stem for path in DIRECTORY.glob("queries/*.sql")), key=lambda name: int(name[1:]))
# The queries that both engines run.
NAMES = [name for name in ALL_NAMES if name not in REFERENCES]
PATTERNS = sorted(path.stem for path in DIRECTORY.glob("patterns/*.sql"))
TIMESTAMP = re.compile(r"(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d)(?:\.(\d{1,3}))?")
JSON, AVRO = "json", "avro-confluent"

# A record's key and value. The key is empty if the record has none.
Record = tuple[str, str]


class Failure(Exception):
    """An engine rejected a query or did not finish it."""


def read_statements(path: Path) -> list[str]:
    text = re.sub(r"^--.*\n", "", path.read_text(), flags=re.MULTILINE)
    return [statement.strip() for statement in text.split(";") if statement.strip()]


def topic_options(topic: str, bootstrap: str, is_upsert: bool, format: str = JSON) -> str:
    connector = f"'upsert-kafka', 'key.format' = '{format}'" if is_upsert else "'kafka'"
    return f"'connector' = {connector}, 'value.format' = '{format}', 'topic' = '{topic}', 'properties.bootstrap.servers' = '{bootstrap}'"


def canonical(document: str) -> str:
    """Rewrites a flat JSON object without the trailing zeros of decimals and timestamps, which only Leat writes."""

    def field(value: object) -> str:
        if isinstance(value, Decimal):
            return f"{value.normalize():f}"
        if isinstance(value, str) and (time := TIMESTAMP.fullmatch(value)):
            value = f"{time[1]}.{time[2] or ''}".rstrip("0").rstrip(".")
        return json.dumps(value)

    return " ".join(f"{name}={field(value)}" for name, value in json.loads(document or "{}", parse_float=Decimal).items())


class Query:
    def __init__(self, name: str, format: str = JSON, is_only_counted: bool = False) -> None:
        self.name, self.format = name, format
        own = read_statements(DIRECTORY / ("patterns" if name in PATTERNS else "queries") / f"{name}.sql")
        text = "\n".join(own)
        source, *views = read_statements(DIRECTORY / "events.sql")
        # Up to rules version 2, a view runs as a pipeline even if nothing reads it.
        self.templates = [source, *(view for view in views if re.search(rf"\b{view.split()[2]}\b", text)), *own]
        self.is_updating = "$upsert" in text
        self.has_processing_time_windows = "DESCRIPTOR(arrived)" in text
        if is_only_counted and self.has_processing_time_windows:
            # Each run waits for its last window.
            self.templates[-1] = self.templates[-1].replace("'10' SECOND", "'1' SECOND")
        # Reading the values of the results takes about as long as the query.
        self.needs_values = not is_only_counted or self.has_processing_time_windows

    def statements(self, bootstrap: str, labels_options: str) -> list[str]:
        append, upsert = (topic_options("results", bootstrap, is_upsert, self.format) for is_upsert in (False, True))
        values = {"bootstrap": bootstrap, "format": self.format, "append": append, "upsert": upsert, "labels": labels_options}
        return [Template(template).substitute(values) for template in self.templates]

    def has_open_windows(self, records: list[Record], source: Input) -> bool:
        """Whether processing-time windows, which the end of the input does not close, still hold bids."""
        return self.has_processing_time_windows and bids_by_bidder(records).total() < source.bids

    def count(self, records: list[Record]) -> int:
        """The length of `rows`, without the cost of parsing every record."""
        return len(bids_by_bidder(records) if self.has_processing_time_windows else records)

    def rows(self, records: list[Record]) -> list[str]:
        """The deterministic part of the final results, sorted."""
        if self.has_processing_time_windows:
            return sorted(f"bidder={bidder} bid_count={count}" for bidder, count in bids_by_bidder(records).items())
        return sorted(f"[{canonical(key)}] {canonical(value)}" for key, value in records)


def bids_by_bidder(records: list[Record]) -> Counter[int]:
    totals: Counter[int] = Counter()
    for _, value in records:
        row = json.loads(value)
        totals[row["bidder"]] += row["bid_count"]
    return totals
