"""What the module of a format provides, and how its values compare with those of a query."""

import json
from dataclasses import dataclass
from datetime import date, datetime, time
from decimal import Decimal
from random import Random
from typing import Any, Protocol, Self

Row = dict[str, Any]


class Version(Protocol):
    """One schema of a key or a value. The function `first(random, is_key)` of a module starts a chain."""

    @property
    def text(self) -> str: ...

    def evolve(self, random: Random) -> Self:
        """A changed schema, which is discarded if the registry calls it incompatible."""

    def payload(self, random: Random) -> bytes:
        """The bytes after the schema id. Keys should repeat, also between versions."""

    def read(self, writer: Self, payload: bytes) -> Row:
        """The columns that are inferred from this schema, for a payload of an earlier or later one."""


@dataclass(frozen=True, eq=False)
class JsonText:
    """A string that holds this value as JSON. As keys, the texts 0.00 and 0.0000 differ."""

    value: Any

    def __eq__(self, other: object) -> bool:
        return isinstance(other, JsonText) and repr(self.value) == repr(other.value)


def matches(expected: Any, actual: Any) -> bool:
    """Whether `actual` is how a batch query shows `expected`."""
    match expected, actual:
        case dict(), dict():
            return expected.keys() == actual.keys() and all(matches(value, actual[name]) for name, value in expected.items())
        case list(), list():
            return len(expected) == len(actual) and all(map(matches, expected, actual))
        case JsonText(), str():
            return matches(expected.value, json.loads(actual))
        case Decimal(), str() | int() | float():
            return expected == Decimal(str(actual))
        case datetime(), str():
            return expected.replace(tzinfo=None) == datetime.fromisoformat(actual).replace(tzinfo=None)
        case date() | time(), str():
            return expected == expected.fromisoformat(actual)
        case bytes(), str():
            return expected.hex() == actual
    return expected == actual and isinstance(expected, bool) == isinstance(actual, bool)
