"""The statements of a run. Random combinations of operators are the job of `graphs`."""

from dataclasses import dataclass
from random import Random


@dataclass
class Statement:
    name: str
    kind: str
    select: str
    # What is read from the output, and DuckDB's query for the same if that is not `select`.
    columns: str
    reference: str = ""
    # Whether it aggregates `orders` directly, so that it can gain an aggregate, or use rules version 2.
    is_plain_aggregate: bool = False
    rules: int = 3
    partitions: int = 1

    def __post_init__(self) -> None:
        self.reference = self.reference or self.select

    def create(self, verb: str = "CREATE", start: str = "") -> str:
        rules = "SET 'rules' = '2'; " if self.rules == 2 else ""
        return f"{rules}{verb} {self.kind} {self.name} WITH (partitions={self.partitions}) AS {self.select} {start};"


def _window(name: str, rng: Random, key: str, size_s: int, step_s: int, having: str = "") -> Statement:
    aggregates = f"COUNT(*) AS n, {rng.choice(('SUM', 'MIN', 'MAX'))}(amount) AS total"
    shape = f"TUMBLING (SIZE {size_s} SECONDS" if size_s == step_s else f"HOPPING (SIZE {size_s} SECONDS, ADVANCE BY {step_s} SECONDS"
    emit = "FINAL" if having else rng.choice(("FINAL", "CHANGES"))
    return Statement(
        name, "TABLE", f"SELECT {key}, {aggregates} FROM orders WINDOW {shape}, GRACE PERIOD 0 SECONDS) GROUP BY {key} {having} EMIT {emit}",
        f"{key}, WINDOWSTART, n, total",
        f"SELECT {key}, (ts // {step_s}000 - range) * {step_s}000, {aggregates} FROM orders, range({size_s // step_s}) GROUP BY 1, 2 {having}",
        is_plain_aggregate=True)


def ordinary(rng: Random) -> list[Statement]:
    """These must end with DuckDB's results."""
    limit, key, step_s, join = rng.randrange(900), rng.choice(("customer", "region")), rng.randint(1, 5), rng.choice(("JOIN", "LEFT JOIN"))
    running = "SUM(amount) OVER (PARTITION BY customer ORDER BY {} PRECEDING AND CURRENT ROW) AS total"
    return [
        Statement("filtered", "STREAM", f"SELECT * FROM orders WHERE amount > {limit}", "id, customer, region, amount, ts"),
        Statement("grouped", "TABLE", f"SELECT {key}, COUNT(*) AS n, SUM(amount) AS total FROM orders GROUP BY {key}", f"{key}, n, total",
                  is_plain_aggregate=True),
        _window("tumbled", rng, key, step_s, step_s),
        _window("hopped", rng, key, step_s * rng.randint(2, 4), step_s),
        Statement(
            "visits", "TABLE",
            f"SELECT customer, COUNT(*) AS n FROM orders WINDOW SESSION ({step_s} SECONDS, GRACE PERIOD 1 SECONDS) GROUP BY customer EMIT FINAL",
            "customer, WINDOWSTART, n",
            f"""SELECT customer, MIN(ts), COUNT(*) FROM (
                    SELECT *, COUNT(*) FILTER (gap > {step_s}000) OVER (PARTITION BY customer ORDER BY ts) AS visit
                    FROM (SELECT *, ts - LAG(ts) OVER (PARTITION BY customer ORDER BY ts) AS gap FROM orders))
                GROUP BY customer, visit""",
            is_plain_aggregate=True),
        Statement("recent", "STREAM", f"""SELECT id, customer, {running.format("ROWTIME RANGE BETWEEN INTERVAL '5' SECOND")} FROM orders""",
                  "id, total", f"SELECT id, {running.format('ts RANGE BETWEEN 5000')} FROM orders"),
        Statement(
            "matched", "STREAM",
            f"SELECT o.id AS id, amount, paid FROM orders o {join} payments p WITHIN {step_s} SECONDS GRACE PERIOD 1 SECONDS ON o.id = p.id",
            "id, amount, paid", f"SELECT o.id, amount, paid FROM orders o {join} payments p ON o.id = p.id AND abs(o.ts - p.ts) <= {step_s}000"),
        Statement("solvent", "TABLE", f"SELECT * FROM customers WHERE credit > {limit // 2}", "customer, tier, credit"),
        Statement("tiers", "TABLE", "SELECT tier, COUNT(*) AS n, SUM(credit) AS total FROM customers GROUP BY tier HAVING COUNT(*) > 0",
                  "tier, n, total"),
        Statement(
            "accounts", "TABLE",
            f"""SELECT c.customer AS customer, tier, total FROM customers c
                {join} (SELECT customer, SUM(amount) AS total FROM orders GROUP BY customer) o ON c.customer = o.customer""",
            "customer, tier, total"),
    ]


def careless(rng: Random) -> list[Statement]:
    """These need much more memory or time than their input suggests. They may stop with a reason."""
    wide = f"CONCAT(CAST(id AS VARCHAR), REPEAT(SUBSTRING(customer, 1, 1), {rng.choice((2_000, 20_000, 100_000))}))"
    return [
        _window("fine_hops", rng, "customer", rng.choice((600, 1800)), 1, having="HAVING COUNT(*) = 7 AND MIN(amount) > 100"),
        Statement("wide_values", "TABLE", f"SELECT region, COUNT(DISTINCT {wide}) AS n FROM orders GROUP BY region", "region, n"),
        Statement("wide_lists", "TABLE", f"SELECT region, ARRAY_LENGTH(COLLECT_LIST({wide})) AS n FROM orders WHERE id < 900 GROUP BY region",
                  "region, n", "SELECT region, COUNT(*) FROM orders WHERE id < 900 GROUP BY region"),
        Statement(
            "pairs", "TABLE",
            "SELECT a.region AS region, COUNT(*) AS n FROM orders a JOIN orders b WITHIN 1 DAYS ON a.region = b.region GROUP BY a.region",
            "region, n", "SELECT region, COUNT(*) * COUNT(*) FROM orders GROUP BY region"),
        Statement(
            "exploded", "TABLE", "SELECT e, COUNT(*) AS n FROM (SELECT EXPLODE(GENERATE_SERIES(0, amount)) AS e FROM orders) GROUP BY e",
            "e, n", "SELECT e, COUNT(*) FROM (SELECT unnest(generate_series(0, amount)) AS e FROM orders) GROUP BY e"),
    ]


# These would run for hours, so their results are not compared: the operator drops them. `{}` is a name.
ENDLESS = (
    "CREATE TABLE {0} AS SELECT id, COUNT(*) AS n FROM orders WINDOW HOPPING (SIZE 1 DAYS, ADVANCE BY 1 SECONDS) GROUP BY id;",
    "SET 'rules' = '2'; CREATE TABLE {0} AS SELECT id, COUNT(*) AS n FROM orders WINDOW HOPPING (SIZE 1 DAYS, ADVANCE BY 1 SECONDS) GROUP BY id;",
    """CREATE STREAM {0} AS SELECT a.region, a.id, b.id, c.id FROM orders a
       JOIN orders b WITHIN 1 DAYS ON a.region = b.region JOIN orders c WITHIN 1 DAYS ON a.region = c.region;""",
    "CREATE STREAM {0} AS SELECT EXPLODE(GENERATE_SERIES(0, amount * 100)) AS e, REPEAT(SUBSTRING(customer, 1, 1), 500000) AS padded FROM orders;",
    """CREATE STREAM {0}_input (n INT) WITH (kafka_topic='{0}', value_format='JSON', partitions=1);
       CREATE STREAM {0} AS SELECT EXPLODE(ARRAY[n, n]) AS n FROM {0}_input; INSERT INTO {0}_input VALUES (1);""",
)

# Batch queries with the same text in both engines.
QUERIES = (
    "SELECT * FROM customers WHERE credit > 500",
    "SELECT customer, COUNT(*) AS n, MAX(amount) AS top FROM orders GROUP BY customer",
    "SELECT id FROM orders ORDER BY amount, id LIMIT 10",
    "SELECT COUNT(DISTINCT CONCAT(CAST(id AS VARCHAR), REPEAT(SUBSTRING(customer, 1, 1), 5000))) AS n FROM orders",
)
