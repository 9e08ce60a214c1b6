"""Rows in a form that does not depend on their reader or their order."""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any
from uuid import UUID

import pyarrow as pa

Rows = Counter[tuple[Any, ...]]


def _comparable(value: Any) -> Any:
    match value:
        case dict():
            return frozenset((key, _comparable(item)) for key, item in value.items())
        case list() | tuple():
            return tuple(map(_comparable, value))
        case float() if math.isnan(value):
            return "NaN"
        case UUID():
            return str(value)
    return value


def counted(rows: Iterable[Sequence[Any]]) -> Rows:
    return Counter(map(_comparable, rows))


def from_arrow(table: pa.Table) -> Rows:
    return counted(list(row.values()) for row in table.to_pylist(maps_as_pydicts="strict"))


def difference(found: Rows, expected: Rows) -> str:
    extra, missing = list((found - expected).elements()), list((expected - found).elements())
    return f"{len(extra)} extra rows {extra[:5]}, {len(missing)} missing rows {missing[:5]}"
