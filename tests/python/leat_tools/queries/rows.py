"""Reads Leat's rows, and compares them with DuckDB's."""

import datetime
import decimal
import json
import math
import re
from collections.abc import Sequence
from typing import Any

from ..leat import CommandError, Leat, run_leat

Row = list[Any]


def query_rows(broker: Leat, query: str) -> list[Row]:
    """Runs a query through `leat sql`. A notice, such as one about dropped rows, is an error, unless the
    query expects it in a comment."""
    done = run_leat("sql", "--http", broker.http, "--output", "json", "-e", query, "-b", broker.bootstrap)
    expected, notices = re.findall(r"/\* notice: (.*?) \*/", query), done.stderr.splitlines()
    if len(expected) != len(notices) or any(part not in notice for part, notice in zip(expected, notices, strict=True)):
        raise CommandError(done.stderr.strip() or f"no notice has {expected}")
    return [list(json.loads(line).values()) for line in done.stdout.splitlines()]


def comparable(value: Any) -> Any:
    """A value as Leat shows it. Midnight equals its date, since DuckDB's versions truncate to either."""
    if isinstance(value, datetime.datetime):
        value = value.isoformat(" ", "milliseconds")
    elif isinstance(value, datetime.date):
        value = value.isoformat()
    if isinstance(value, str):
        return value.removesuffix(" 00:00:00.000")
    return float(value) if isinstance(value, decimal.Decimal | int) and not isinstance(value, bool) else value


def is_equal(ours: Any, theirs: Any) -> bool:
    if isinstance(theirs, float) and isinstance(ours, float):
        return math.isclose(ours, theirs, rel_tol=1e-9, abs_tol=1e-9)
    return bool(ours == theirs)


def difference(ours: Sequence[Row], theirs: Sequence[Sequence[Any]], is_ordered: bool) -> str | None:
    """Describes the first difference, if there is one."""
    sides = [[[comparable(value) for value in row] for row in rows] for rows in (ours, theirs)]
    if not is_ordered:
        for rows in sides:
            rows.sort(key=lambda row: [f"{value:.6g}" if isinstance(value, float) else str(value) for value in row])
    for index, (our_row, their_row) in enumerate(zip(*sides, strict=False)):
        if len(our_row) != len(their_row) or not all(map(is_equal, our_row, their_row)):
            return f"row {index} is {our_row} in Leat and {their_row} in DuckDB"
    return None if len(ours) == len(theirs) else f"{len(ours)} rows in Leat and {len(theirs)} in DuckDB"
