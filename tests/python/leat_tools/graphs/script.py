"""The statements and records that a case sends to Leat before its results are compared."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from .sources import Record

CREATE = re.compile(r"CREATE (STREAM|TABLE|VIEW|MATERIALIZED VIEW) (\w+)")


@dataclass(frozen=True)
class Produce:
    topic: str
    records: list[Record]


@dataclass(frozen=True)
class Attempt:
    """A statement that may be refused or interrupted, since the results must not depend on it."""

    statement: str


Step = str | Produce | Attempt


@dataclass(frozen=True)
class Script:
    seed: int
    # Every name in the script starts with this and an underscore.
    prefix: str
    steps: Sequence[Step]
    # The streams, tables and views, in the order of their creation, each with its kind.
    objects: dict[str, str]
    # The topics that pipelines write.
    outputs: list[str]

    def __str__(self) -> str:
        lines = []
        for step in self.steps:
            if isinstance(step, str):
                lines.append(step)
            elif isinstance(step, Attempt):
                lines.append(step.statement)
            else:
                lines += [f"-- {step.topic}[{it['partition']}] at {it['timestamp']}: {it['key']} => {(it['value'] or 'null')[:100]}"
                          for it in step.records]
        return "\n".join(lines)


def create_topic(name: str, partitions: int) -> list[str]:
    """The Flink dialect has no option for the number of partitions."""
    options = f"kafka_topic='{name}', value_format='JSON', partitions={partitions}"
    return [f"CREATE STREAM {name}_topic (unused INT) WITH ({options});"]


def created_objects(steps: Sequence[Step]) -> dict[str, str]:
    return {found[2]: found[1] for step in steps if isinstance(step, str) and (found := CREATE.match(step))}
