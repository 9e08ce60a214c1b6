"""psql: its descriptions of the catalog, COPY, cursors and errors."""

import os
import subprocess

import pytest


def psql(*commands: str) -> str:
    argv = [os.environ.get("PSQL", "psql"), "-XAtq", *(f"--command={command}" for command in commands)]
    return subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, encoding="utf-8", timeout=60).stdout


@pytest.mark.parametrize(("command", "expected"), [
    (r"\d", "public|items|table|"),
    (r"\dt+ num*", "public|numbers|table|"),
    (r"\dv", "public|round_numbers|view|"),
    (r"\dm", "public|digits|materialized view|"),
    (r"\di", "public|items_pkey|index|"),
    (r"\dn", "public|"),
    (r"\l", "|UTF8|"),
    (r"\du", "admin|"),
    (r"\df upper", "pg_catalog|upper|text|text|func"),
    (r"\d items", "id|integer||not null|\nname|text|||\nstock|bigint|||\nprice|numeric(12,5)|||\nweight|double precision|||"),
    (r"\d+ public.items", "seen|timestamp with time zone|"),
    (r"\d+ round_numbers", "n|integer|"),
    (r"\d digits", "total|bigint|"),
])
def test_describes(command: str, expected: str) -> None:
    output = psql(command)
    assert expected in output and "ERROR" not in output, output


def test_describes_the_primary_key() -> None:
    assert '"writes_pkey" PRIMARY KEY, btree (client, n)' in psql(r"\t off", r"\d writes")


def test_finds_no_missing_relation() -> None:
    assert psql(r"\set QUIET off", r"\d missing").startswith("Did not find any relation")


def test_copies_csv() -> None:
    assert psql(r"\copy (SELECT * FROM items WHERE id > 1 ORDER BY id) TO STDOUT CSV HEADER").splitlines() == [
        "id,name,stock,price,weight,active,added,seen,image,tags",
        r'2,"",-1,0.00001,-1e+300,f,1969-12-31,1999-12-31 23:59:59+00,\x,"{""""}"',
        "3,,,,,,,,,",
    ]


def test_fetches_in_pieces() -> None:
    assert psql(r"\set FETCH_COUNT 7", "SELECT n FROM round_numbers ORDER BY n").split() == [str(n) for n in range(10, 1001, 10)]


def test_points_at_an_error_and_continues() -> None:
    output = psql("SELECT 'é', missing FROM items", "SELECT 1; SELECT total FROM digits WHERE digit = 3")
    assert f"LINE 1: SELECT 'é', missing FROM items\n{' ' * 20}^" in output and output.endswith("\n1\n100\n"), output
