"""A case is data, a tree and a sink. Its script has the steps for Leat and the rows that DuckDB expects."""

import itertools
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from random import Random

from . import sources
from .relation import Inapplicable, Relation, Term, listed, require
from .script import Produce, Script, create_topic, created_objects
from .sources import Family, Source, Value
from .tree import COUNT_DUPLICATES, FAMILIES, WINDOW_FRAMES, Builder, Node, grow, nodes, source_name

Row = tuple[Value, ...]
# Runs a query in DuckDB.
Reference = Callable[[str], list[Row]]

SHARES: dict[Family, int] = {"flink": 40, "ksql": 10, "views": 50}
RESULT_ROWS_MAX = 5000
ATTEMPTS = 1000


@dataclass(frozen=True)
class Case:
    seed: int
    sources: tuple[Source, ...]
    tree: Node


@dataclass(frozen=True)
class Sink:
    topic: str
    kind: str
    partitions: int
    columns: tuple[Term, ...]
    is_upsert: bool
    # The column that a key holds if it is not a JSON object, as in the ksqlDB dialect.
    bare_key: str | None = None
    # The key has a window, which does not count for its partition.
    is_windowed: bool = False


@dataclass(frozen=True)
class GraphScript(Script):
    # None if only a batch query can run the case.
    sink: Sink | None
    # Queries that must return these columns and the expected rows at the end.
    queries: list[str]
    columns: tuple[Term, ...]
    duck: str
    expected: list[Row]

    def __str__(self) -> str:
        return "\n".join(["-- Leat", super().__str__(), *self.queries, "-- DuckDB", f"{self.duck};"])


def generate(seed: int, reference: Reference, depth_max: int, families: Sequence[Family], names: Sequence[str]) -> tuple[Case, GraphScript]:
    rng = Random(seed)
    families = [it for it in families if any(operator.name in names for operator in FAMILIES[it])] or families
    (family,) = rng.choices(families, [SHARES[it] for it in families])
    choices = [operator for operator in FAMILIES[family] if operator.name in names]
    for _ in range(ATTEMPTS):
        with suppress(Inapplicable):
            data = sources.generate(rng, family)
            builder = Builder("g", data)
            tree = grow(rng, builder, choices, min(depth_max, rng.choice((1, 2, 2, 3, 3, 4))))
            if family == "views" and WINDOW_FRAMES.name in names and rng.random() < 0.12:
                tree = Node(WINDOW_FRAMES, rng.getrandbits(32), "subquery", (tree,))
            if not isinstance(tree, Node):
                continue
            relation = builder.build(tree)
            if family != "views" and not relation.is_append_only and not relation.key and rng.random() < 0.5:
                tree = Node(COUNT_DUPLICATES, 0, "subquery", (tree,))
            case = Case(seed, data, tree)
            script = render(case, f"g{seed}", reference)
            # An empty result proves little.
            require(len(script.expected) <= RESULT_ROWS_MAX and (script.expected or rng.random() < 0.1))
            return case, script
    raise SystemExit("these operators do not form a query")


def render(case: Case, prefix: str, reference: Reference) -> GraphScript:
    rng, relation = Random(f"script {case.seed}"), Builder(prefix, case.sources).build(case.tree)
    named = {source_name(prefix, index): source for index, source in enumerate(case.sources)}
    used = {name: it.preloaded() if name in relation.preloaded else it for name, it in named.items() if name in relation.duck_ctes}
    rows = reference(relation.duck())
    if case.sources[0].family == "views":
        sink, sink_statements, queries = _view(rng, f"{prefix}_out", relation, case)
    else:
        (sink, sink_statements), queries = _sink(rng, f"{prefix}_out", relation, rows, case.sources[0].is_ksql), []
        rows = list(dict.fromkeys(rows)) if sink.is_upsert else rows
    steps: list[str | Produce] = []
    for name, source in used.items():
        steps += [*create_topic(name, source.partitions), source.declaration(name)]
    for round in range(4):
        for name, source in rng.sample(list(used.items()), len(used)):
            if records := [source.record(event) for event in source.events if event.round == round]:
                steps.append(Produce(name, records))
        if round == 0:
            steps += [*relation.statements.values(), *sink_statements]
    timed = [name for name, source in used.items() if (source.is_versioned or not source.is_table) and not queries]
    steps += [f"ADVANCE {name} TO TIMESTAMP '2100-01-01 00:00:00';" for name in rng.sample(timed, len(timed))]
    objects = created_objects(steps)
    outputs = [name for name in relation.statements if objects[name] != "VIEW"] + ([sink.topic] if sink else [])
    return GraphScript(case.seed, prefix, steps, objects, outputs, sink, queries, relation.columns, relation.duck(), rows)


def can_be_table(case: Case) -> bool:
    """Whether `CREATE TABLE ... AS` has the same rows as a materialized view."""
    has_rank = any(node.operator.name == "rank_and_total" for node in nodes(case.tree))
    return all(it.is_table and it.is_standard for it in case.sources) and not has_rank


def _view(rng: Random, name: str, relation: Relation, case: Case) -> tuple[Sink | None, list[str], list[str]]:
    """The sink, its statements, and the queries that must return the same rows."""
    partitions, batch = rng.randint(1, 4), f"SET 'execution.runtime-mode' = 'batch'; {relation.leat()};"
    if case.tree.operator == WINDOW_FRAMES:
        return None, [], [batch]
    if can_be_table(case) and rng.random() < 0.4:
        relation = replace(relation, creates="TABLE")
    # A table has its key columns first.
    stored = f"SELECT {listed(relation.columns) if relation.creates == 'TABLE' else '*'} FROM {name};"
    sink = Sink(name, f"{relation.creates}".lower(), partitions, relation.columns, is_upsert=True)
    return sink, [relation.create_as(name, partitions)], [batch, stored]


def _sink(rng: Random, name: str, relation: Relation, rows: Sequence[Row], is_ksql: bool) -> tuple[Sink, list[str]]:
    partitions, columns, choice = rng.randint(1, 4), relation.columns, rng.random()
    # In the Flink dialect, which columns form the key of a stream is up to Leat.
    if is_ksql or (relation.creates in ("TABLE", "WINDOWED TABLE") and choice < 0.3):
        bare_key = relation.key[0].sql if is_ksql and relation.key else None
        is_upsert, is_windowed = relation.creates != "STREAM", relation.creates == "WINDOWED TABLE"
        return Sink(name, "CREATE AS", partitions, columns, is_upsert, bare_key, is_windowed), [relation.create_as(name, partitions)]
    key: Sequence[Term]
    if relation.is_append_only and choice < 0.75:
        kind, key = "append-only", ()
    elif relation.key and rng.random() < 0.6:
        kind, key = "upsert by the query's key", relation.key
    else:
        kind, key = "upsert by another key", _final_key(rng, relation, rows)
    fields = [f"{column.sql} {column.type}" for column in columns] + ([f"PRIMARY KEY ({listed(key)}) NOT ENFORCED"] if key else [])
    declaration = f"CREATE TABLE {name} ({', '.join(fields)}) WITH ({sources.connector(name, bool(key))});"
    statements = [*create_topic(name, partitions), declaration, f"INSERT INTO {name} {relation.leat()};"]
    return Sink(name, kind, partitions, columns, bool(key)), statements


def _final_key(rng: Random, relation: Relation, rows: Sequence[Row]) -> Sequence[Term]:
    """Few columns that determine the row in the final result, though perhaps not before it."""
    positions, distinct = rng.sample(range(len(relation.columns)), len(relation.columns)), set(rows)
    for key in itertools.chain.from_iterable(itertools.combinations(positions, size) for size in (1, 2, 3)):
        columns = [relation.columns[at] for at in key]
        if set(columns) != set(relation.key or ()) and len({tuple(row[at] for at in key) for row in distinct}) == len(distinct):
            return columns
    return relation.columns
