"""Adjusts the requests that schemathesis generates. No operation is left out.

A part of a request that is invalid on purpose is never changed, because the broker must reject it."""

import zlib
from typing import Any

import schemathesis
from schemathesis.core.parameters import ParameterLocation

from .fixtures import NAMES

PARTITIONS_MAX = 4


def is_valid(case: Any, location: Any) -> bool:
    component = case.meta.components.get(location) if case.meta else None
    return component is None or component.mode.is_positive


def use_existing_objects(case: Any) -> None:
    """Points most requests at the fixtures, and keeps DELETE from those that other requests need."""
    is_random = zlib.crc32(repr((case.path_parameters, case.query)).encode()) % 4 == 0 and case.meta.phase.name == "fuzzing"
    for parameter, (kept, spare) in NAMES.items():
        if parameter in case.path_parameters and (not is_random or case.path_parameters[parameter] == kept):
            case.path_parameters[parameter] = spare if case.method.upper() == "DELETE" else kept


def end_streams(query: dict[str, Any]) -> None:
    """`follow` and `sample` would wait for records forever."""
    query.pop("follow", None)
    query.pop("sample", None)


def limit_partitions(body: dict[str, Any]) -> None:
    """Thousands of partitions are valid, but take too long to create."""
    if isinstance(body.get("partition_count"), int):
        body["partition_count"] = min(body["partition_count"], PARTITIONS_MAX)


def avoid_own_quota(body: dict[str, Any]) -> None:
    """A quota for a default entity, or for the empty client id of HTTP requests, would throttle the test."""
    for kind, part in (body.get("entity") or {}).items():
        if isinstance(part, dict) and part.get("name") in (None, "", "ANONYMOUS", "127.0.0.1"):
            part["name"] = "192.0.2.1" if kind == "ip" else "other"


@schemathesis.hook
def before_call(_context: Any, case: Any, _kwargs: Any) -> None:
    if case.path_parameters and is_valid(case, ParameterLocation.PATH):
        use_existing_objects(case)
    if case.query and is_valid(case, ParameterLocation.QUERY):
        end_streams(case.query)
    if isinstance(case.body, dict) and is_valid(case, ParameterLocation.BODY):
        limit_partitions(case.body)
        avoid_own_quota(case.body)
