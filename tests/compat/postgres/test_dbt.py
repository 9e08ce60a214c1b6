"""A dbt project of views and materialized views, through several runs and changes."""

import json
import os
import subprocess
import sys
from pathlib import Path

import psycopg

MATERIALIZED = "{{ config(materialized='materialized_view') }} "
MODELS = {
    "evens": "select n, digit from {{ source('app', 'numbers') }} where n % 2 = 0 -- A comment ends it.",
    "even_digits": "with parts as (select evens.digit, n from {{ ref('evens') }}) select digit, sum(n) as total from parts group by 1",
    "large_digits": MATERIALIZED + "select digit, total from {{ ref('even_digits') }} where digit > 4",
    "digit_counts": MATERIALIZED + "select digit, count(*) as amount from {{ source('app', 'numbers') }} group by digit",
    "report": "select digit, total, amount from {{ ref('large_digits') }} l join {{ ref('digit_counts') }} using (digit)",
}
CHECKS = ["unique", "not_null", {"relationships": {"arguments": {"to": "ref('digit_counts')", "field": "digit"}}}]
SCHEMA = {
    "sources": [{"name": "app", "schema": "public", "tables": [{"name": "numbers"}]}],
    "models": [{"name": name, "columns": [{"name": "digit", "data_tests": CHECKS}]} for name in ("even_digits", "large_digits")],
}


def dbt(project: Path, models: dict[str, str], *arguments: str) -> subprocess.CompletedProcess[str]:
    target = {
        "type": "postgres", "host": os.environ["PGHOST"], "port": int(os.environ["PGPORT"]), "user": os.environ["PGUSER"],
        "password": os.environ.get("PGPASSWORD", ""), "dbname": os.environ["PGDATABASE"], "schema": "public", "threads": 4,
    }
    (project / "models").mkdir(exist_ok=True)
    settings = {"name": "shop", "profile": "shop", "flags": {"send_anonymous_usage_stats": False}}
    for name, content in ("dbt_project", settings), ("profiles", {"shop": {"target": "t", "outputs": {"t": target}}}), ("models/schema", SCHEMA):
        (project / f"{name}.yml").write_text(json.dumps(content))
    for name, text in models.items():
        (project / f"models/{name}.sql").write_text(text)
    command = [str(Path(sys.executable).with_name("dbt")), "--no-use-colors", *arguments]
    return subprocess.run(command, cwd=project, env=os.environ | {"DO_NOT_TRACK": "1"}, capture_output=True, text=True, check=False)


def build(project: Path, models: dict[str, str], expected: list[tuple[int, ...]], *flags: str) -> None:
    result = dbt(project, models, "build", *flags)
    assert result.returncode == 0 and "PASS=11 " in result.stdout, result.stdout + result.stderr
    with psycopg.connect(autocommit=True) as connection:
        assert connection.execute("SELECT * FROM report ORDER BY digit").fetchall() == expected
        assert connection.execute("SELECT relname FROM pg_class WHERE relname LIKE '%dbt%'").fetchall() == []


def test_builds_tests_and_changes_a_project(tmp_path: Path) -> None:
    for _ in range(2):
        build(tmp_path, MODELS, [(6, 50100, 100), (8, 50300, 100)])
    # A column gets another name in a view and its reader, and the rows under a materialized view change.
    changed = MODELS | {
        "evens": "select n as odd, digit from {{ source('app', 'numbers') }} where n % 2 = 1",
        "even_digits": "select digit, sum(odd) as total from {{ ref('evens') }} group by 1",
    }
    build(tmp_path, changed, [(5, 50000, 100), (7, 50200, 100), (9, 50400, 100)])
    changed["digit_counts"] = MODELS["digit_counts"].replace("count(*)", "max(n)")
    build(tmp_path, changed, [(5, 50000, 995), (7, 50200, 997), (9, 50400, 999)], "--full-refresh")
    result = dbt(tmp_path, changed, "docs", "generate")
    assert result.returncode == 0, result.stdout
    assert list(json.loads((tmp_path / "target/catalog.json").read_text())["nodes"]["model.shop.report"]["columns"]) == ["digit", "total", "amount"]

    result = dbt(tmp_path, changed | {"even_digits": "select digit, odd as total from {{ ref('evens') }}"}, "build")
    assert result.returncode == 1 and "FAIL 5 unique_even_digits_digit" in result.stdout, result.stdout
    with psycopg.connect(autocommit=True) as connection:
        connection.execute("DROP VIEW evens CASCADE; DROP MATERIALIZED VIEW digit_counts")
