"""Checks every record that a view publishes, not only the last of each key.

The events arrive in rounds of a few, each in a partition of its own, and a round starts once the view has the previous one.
So the cuts of a case are its rounds, each with a subset of its events, and DuckDB computes the view for all of them.

A replacement with more partitions starts a materialized view anew. So every second case ends in a table, which keeps its state.
"""

import itertools
import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from random import Random

from . import case
from .case import Case, GraphScript, Reference, Row, Sink
from .check import row_of
from .engines import Engine, Failure
from .relation import Inapplicable, Relation, listed, require
from .script import Attempt, Produce, Step, create_topic, created_objects
from .sources import Event, Record, Source
from .tree import WINDOW_FRAMES, Builder, Node, Tree, source_name

EVENTS_PER_SOURCE_MAX = 14
EVENTS_PER_ROUND_MAX = 3

# Events, each with the name of its source.
Round = list[tuple[str, Event]]


@dataclass(frozen=True)
class CutScript(GraphScript):
    # For each round, the result of each of its cuts.
    results: list[list[set[Row]]]


def generate(seed: int, reference: Reference, depth_max: int, names: Sequence[str]) -> tuple[Case, CutScript]:
    for attempt in range(case.ATTEMPTS):
        generated, _ = case.generate(seed * case.ATTEMPTS + attempt, reference, depth_max, ["views"], names)
        with suppress(Inapplicable):
            generated = replace(generated, seed=seed)
            script = render(generated, f"g{seed}", reference)
            require(len({frozenset(result) for results in script.results for result in results}) > 3)
            return generated, script
    raise SystemExit("these operators form no view that changes")


def _as_one_pipeline(tree: Tree) -> Tree:
    if not isinstance(tree, Node):
        return tree
    return replace(tree, form="view" if tree.form == "create" else tree.form, inputs=tuple(map(_as_one_pipeline, tree.inputs)))


def _as_views(tree: Tree, sources: Sequence[Source]) -> Tree:
    """Materializes the inputs that update, from the top down to one that does not."""
    if not isinstance(tree, Node):
        return tree

    def materialized(input: Tree) -> Tree:
        if not isinstance(input, Node) or Builder("g", sources).build(input).is_append_only:
            return input
        view = _as_views(input, sources)
        return replace(view, form="create") if isinstance(view, Node) else view

    return replace(tree, inputs=tuple(map(materialized, tree.inputs)))


def _rounds(rng: Random, sources: dict[str, Source]) -> Iterator[Round]:
    queues = {name: list(source.events[:EVENTS_PER_SOURCE_MAX]) for name, source in sources.items()}
    while any(queues.values()):
        events: Round = []
        for _ in range(EVENTS_PER_ROUND_MAX):
            is_free = [name for name, queue in queues.items() if queue and all((it[0], it[1].partition) != (name, queue[0].partition) for it in events)]
            if is_free:
                name = rng.choice(is_free)
                events.append((name, queues[name].pop(0)))
        yield events


def _result(relation: Relation, sources: dict[str, Source], events: Round, reference: Reference) -> list[Row]:
    tables = {name: replace(source, events=tuple(it for of, it in events if of == name)).duck(name) for name, source in sources.items()}
    return reference(replace(relation, duck_ctes=relation.duck_ctes | tables).duck())


def render(generated: Case, prefix: str, reference: Reference) -> CutScript:
    require(generated.tree.operator != WINDOW_FRAMES)
    rng, name = Random(f"cuts {generated.seed}"), f"{prefix}_out"
    relation = Builder(prefix, generated.sources).build(_as_views(_as_one_pipeline(generated.tree), generated.sources))
    named = {source_name(prefix, index): source for index, source in enumerate(generated.sources)}
    sources = {name: source for name, source in named.items() if name in relation.duck_ctes}
    is_table = generated.seed % 2 == 0
    if is_table:
        require(case.can_be_table(generated))
        relation = replace(relation, creates="TABLE")
    # A table has its key columns first.
    partitions, query = rng.randint(1, 4), f"SELECT {listed(relation.columns) if is_table else '*'} FROM {name};"
    definitions = {**relation.statements, name: relation.create_as(name, partitions)}
    steps: list[Step] = [step for name, source in sources.items() for step in (*create_topic(name, source.partitions), source.declaration(name))]
    steps += [*definitions.values(), query]
    objects = created_objects(steps)
    views = [view for view in definitions if objects[view] != "VIEW"]
    past: Round = []
    results = [[set(_result(relation, sources, past, reference))]]
    for events in _rounds(rng, sources):
        subsets = (list(subset) for size in range(len(events) + 1) for subset in itertools.combinations(events, size))
        results.append([set(_result(relation, sources, past + subset, reference)) for subset in subsets])
        past += events
        steps += [Produce(topic, [sources[topic].record(it) for of, it in events if of == topic]) for topic in sorted({of for of, _ in events})]
        view, choice = rng.choice(views), rng.random()
        if choice < 0.15:
            steps += [Attempt(f"PAUSE {view};"), f"RESUME {view};"]
        elif choice < (0.4 if is_table else 0.25):
            before, count = definitions[view].split(") AS ", 1)[0].rsplit("=", 1)
            definitions[view] = definitions[view].replace(f"{before}={count}", f"{before}={int(count) + 1}", 1)
            steps.append(Attempt(definitions[view].replace("CREATE", "CREATE OR REPLACE", 1)))
        steps.append(query)
    kind = "table" if is_table else "view"
    sink = Sink(name, f"chained {kind}" if len(views) > 1 else kind, partitions, relation.columns, is_upsert=True)
    expected = _result(relation, sources, past, reference)
    return CutScript(generated.seed, prefix, steps, objects, views, sink, [query], relation.columns, relation.duck(), expected, results)


def has_gained_partitions(engine: Engine, sink: Sink) -> bool:
    return any(row["topic"] == sink.topic and row["partitions"] > sink.partitions for row in engine.sql("SHOW TOPICS;"))


def check_records(engine: Engine, script: CutScript) -> None:
    """Each record must be true for a cut of a round that does not precede that of its key's previous record."""
    assert script.sink
    has_cuts = any("sequencer" in map(str, row.values()) for row in engine.sql(f"DESCRIBE {script.sink.topic} EXTENDED;"))
    histories: dict[tuple[int, str], list[Record]] = {}
    for record in engine.consume(script.sink.topic):
        histories.setdefault((record["partition"], record["key"] or ""), []).append(record)
    for (_, key), records in histories.items():
        for history in [records] if key else [[record] for record in records]:
            _check_history(script, history, has_cuts)


def _check_history(script: CutScript, records: Sequence[Record], has_cuts: bool) -> None:
    assert script.sink
    first, previous = 0, None
    for record in records:
        if record["value"] is None and record["timestamp"] == 0:
            # Rescaling has moved the key to another partition.
            previous = None
            continue
        if has_cuts and record["value"] == (previous and previous["value"]):
            raise Failure("unchanged key", f"{record} follows {previous}")
        rounds = (index for index in range(first, len(script.results)) if any(_is_true(script.sink, record, previous, it) for it in script.results[index]))
        if (found := next(rounds, None)) is None:
            raise Failure("no cut", f"has {record}, from round {first} on; it follows {previous}")
        first, previous = found, record


def _is_true(sink: Sink, record: Record, previous: Record | None, result: set[Row]) -> bool:
    if record["value"] is not None:
        return row_of(sink, record) in result
    names, key = [column.sql for column in sink.columns], json.loads(record["key"] or "null")
    # No result shows a hidden key.
    if previous is None or previous["value"] is None or not isinstance(key, dict) or not set(key) <= set(names):
        return True
    row, columns = row_of(sink, previous), [names.index(name) for name in key]
    return all(any(other[column] != row[column] for column in columns) for other in result)
