"""A sink with FROM reads an existing topic, table or view, without a copy."""

import json
from pathlib import Path

from ..wait import wait_until
from .postgres_source import Source
from .rig import Rig


def sink_from(name: str, source: str, modifier: str = "") -> str:
    options = f"'connector'='jdbc', 'table-name'='{name}', 'auto-create'='true'"
    return f"CREATE {modifier} TABLE {name} FROM {source} USING CONNECTION pg WITH ({options});"


def topics(rig: Rig) -> set[str]:
    return {row[0] for row in rig.leat.sql("SHOW TOPICS")}


def test_smoke_the_manual_copies_a_view_without_a_second_topic(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute("CREATE TABLE orders (id int PRIMARY KEY, item text); ALTER TABLE orders REPLICA IDENTITY FULL")
    db.execute("INSERT INTO orders VALUES (1, 'tea'), (2, 'tea'), (3, 'jam')")
    leat.sql(f"CREATE CONNECTION shop WITH ({db.options()})")
    leat.sql("CREATE TABLE orders USING CONNECTION shop WITH ('connector'='postgres-cdc', 'table-name'='orders')")
    page = (Path(__file__).parents[4] / "docs/guides/connectors/README.md").read_text()
    leat.sql(page.split("## A sink of a topic")[1].split("```sql")[1].split("```")[0])
    db.wait_rows("TABLE items ORDER BY 1", [("jam", 1), ("tea", 2)])
    leat.kill(1)
    db.execute("UPDATE orders SET item = 'tea'")
    leat.start(1)
    db.wait_rows("TABLE items", [("tea", 3)])
    assert "items_copy" not in topics(rig)
    assert "sink items_copy reads items" in leat.error("DROP MATERIALIZED VIEW items")
    for statement in "SELECT * FROM items_copy", "INSERT INTO items_copy VALUES ('a', 1)":
        assert "has no rows of its own" in leat.error(statement)
    leat.sql("RESUME items_copy RESYNC; DROP TABLE items_copy DELETE TOPIC")
    assert "items_copy-rejected" not in topics(rig)
    assert leat.sql("TABLE items") == [["tea", 3]]


def test_streams_of_each_format_are_appended_once(rig: Rig) -> None:
    db, leat = rig.db, Source(rig).leat
    formats = ["json", "avro", "protobuf", "json_sr", "delimited"]
    for name in formats:
        leat.sql(f"""
            CREATE STREAM in_{name} ("k" STRING KEY, "n" BIGINT, "s" STRING) WITH (kafka_topic='in_{name}', value_format='{name}', partitions=3);
            INSERT INTO in_{name} VALUES ('a', 1, 'x');
            {sink_from(f"out_{name}", f"in_{name}")}""")
    leat.kill(1)
    leat.start(1)
    for name in formats:
        leat.sql(f"INSERT INTO in_{name} VALUES ('a', 2, 'y')")
        db.wait_rows(f"TABLE out_{name} ORDER BY 2", [("a", 1, "x"), ("a", 2, "y")])


def test_an_undeclared_topic_has_inferred_columns_and_rejects_bad_records(rig: Rig) -> None:
    db, leat = rig.db, Source(rig).leat
    leat.sql("CREATE STREAM s (\"n\" BIGINT) WITH (kafka_topic='events', value_format='json', partitions=1); INSERT INTO s VALUES (1); DROP STREAM s")
    leat.sql(sink_from("o", "events"))
    leat.sql("""CREATE STREAM raw (v STRING) WITH (kafka_topic='events', value_format='kafka');
        INSERT INTO raw VALUES ('no JSON'); INSERT INTO raw VALUES ('{"n":2}')""")
    db.wait_rows("SELECT n FROM o ORDER BY 1", [(1,), (2,)])
    assert [record["value"] for record in leat.consume("o-rejected")] == ["no JSON"]
    leat.stop(1)
    leat.start(1)
    leat.sql("""INSERT INTO raw VALUES ('{"n":3}')""")
    db.wait_rows("SELECT n FROM o ORDER BY 1", [(1,), (2,), (3,)])


def test_two_sinks_follow_a_source_and_one_its_new_column(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.add("t")
    leat.sql(sink_from("a", "t") + sink_from("b", "t"))
    db.execute("DELETE FROM t WHERE id = 1; ALTER TABLE t ADD n int DEFAULT 7")
    db.wait_rows("TABLE b", [(2, "b")])
    leat.sql("CREATE OR REPLACE TABLE t USING CONNECTION pg WITH ('connector'='postgres-cdc', 'table-name'='t')")
    assert "a writes its old columns" in str(leat.notices), leat.notices
    db.execute("ALTER TABLE a ADD n int")
    leat.sql("ALTER TABLE b SET ('sink.retry-references'='false');" + sink_from("a", "t", "OR REPLACE") + "RESUME a RESYNC")
    db.execute("INSERT INTO t VALUES (3, 'c', 8)")
    db.wait_rows("TABLE a ORDER BY 1", [(2, "b", 7), (3, "c", 8)])
    db.wait_rows("TABLE b ORDER BY 1", [(2, "b"), (3, "c")])


def test_a_view_gets_its_pipeline_and_a_filtered_table_is_refused(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.add("t")
    leat.sql("CREATE VIEW counts AS SELECT v, COUNT(*) AS n FROM t GROUP BY v;" + sink_from("o", "counts"))
    db.wait_rows("TABLE o ORDER BY 1", [("a", 1), ("b", 1)])
    leat.sql("CREATE TABLE f AS SELECT * FROM t WHERE v = 'a'")
    assert "materialized view" in leat.error(sink_from("p", "f"))
    assert "INSERT INTO" in leat.error("CREATE TABLE p FROM t WITH ('connector'='http', 'url'='http://127.0.0.1:1/')")
    assert "only a sink" in leat.error("CREATE TABLE p FROM t USING CONNECTION pg WITH ('connector'='postgres-cdc', 'table-name'='t')")


def test_an_update_has_the_old_row(rig: Rig) -> None:
    source = Source(rig)
    source.add("t")
    rig.db.execute("UPDATE t SET v = 'c' WHERE id = 1")
    wait_until("the update arrives", lambda: len(rig.leat.consume("t")) == 3)
    value = rig.leat.consume("t")[2]["value"]
    event = json.loads(value) if isinstance(value, str) else value
    assert (event["before"], event["after"]) == ({"id": 1, "v": "a"}, {"id": 1, "v": "c"}), event


def test_an_update_lacks_an_old_row_that_was_not_logged(rig: Rig) -> None:
    source, db = Source(rig), rig.db
    db.execute("CREATE TABLE t (id int PRIMARY KEY, v text) PARTITION BY RANGE (id); ALTER TABLE t REPLICA IDENTITY FULL")
    source.read("t")
    db.execute("CREATE TABLE p PARTITION OF t DEFAULT; INSERT INTO t VALUES (1, 'a')")
    source.agree("t")
    db.execute("UPDATE t SET v = 'b'")
    source.agree("t")
    assert "null" in str(rig.leat.consume("t")[-1]["value"]).replace("None", "null").split("after")[0]


def test_inputs_whose_records_are_not_their_rows_are_refused(rig: Rig) -> None:
    leat = Source(rig).leat
    query = "AS SELECT k, COUNT(*) AS n FROM s GROUP BY k"
    leat.sql(f"""
        CREATE STREAM s (k INT) WITH (kafka_topic='s', value_format='json', partitions=1, dialect='standard');
        INSERT INTO s VALUES {", ".join(f"({k})" for k in range(20))};
        CREATE TABLE counts WITH (partitions=1) {query}""")
    leat.wait_rows("SELECT COUNT(*) FROM counts", [[20]])
    leat.sql(f"CREATE OR REPLACE TABLE counts WITH (partitions=4) {query}")
    assert "several partitions" in leat.error(sink_from("o", "counts"))
    leat.sql("TERMINATE counts")
    assert "has ended" in leat.error(sink_from("o", "counts"))
    leat.sql("CREATE STREAM raw (k INT) WITH (kafka_topic='v', value_format='json', partitions=1); INSERT INTO raw VALUES (1); DROP STREAM raw")
    leat.sql("CREATE VIEW v AS SELECT k FROM s")
    assert "cannot get its pipeline" in leat.error(sink_from("o", "v"))


def test_a_sink_reads_only_the_record_type_of_its_input(rig: Rig) -> None:
    leat = Source(rig).leat
    leat.command("topic", "create", "ledger", "--partitions", "1")
    for name, amount in ("Credit", 1), ("Debit", 2), ("Credit", 3):
        schema = {"type": "record", "name": name, "namespace": "bank", "fields": [{"name": "amount", "type": "int"}]}
        leat.command("schema", "register", f"ledger-bank.{name}", "-", text=json.dumps(schema))
        leat.command("produce", "ledger", "--subject", f"ledger-bank.{name}", text=json.dumps({"amount": amount}))
    leat.sql("CREATE STREAM credits WITH (kafka_topic='ledger', value_format='AVRO', value_schema_full_name='bank.Credit')")
    leat.sql(sink_from("o", "credits"))
    rig.db.wait_rows("TABLE o ORDER BY 1", [(1,), (3,)])


def test_positional_columns_can_be_computed_but_not_reordered(rig: Rig) -> None:
    leat, options = Source(rig).leat, "WITH ('connector'='kafka', 'topic'='s', 'format'='csv')"
    leat.sql(f"CREATE TABLE s (a INT, twice AS 2 * a, b INT) {options}; INSERT INTO s VALUES (1, 2); {sink_from('o', 's')}")
    rig.db.wait_rows("TABLE o", [(1, 2)])
    assert "drop o first" in leat.error(f"CREATE OR REPLACE TABLE s (b INT, a INT) {options}")


def test_a_later_filter_and_a_dropped_column_harm_no_row(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.add("t")
    db.execute("CREATE TABLE o (LIKE t INCLUDING INDEXES); INSERT INTO o VALUES (2, 'mine')")
    leat.sql(f"CREATE TABLE k (id int PRIMARY KEY, v text); {sink_from('o', 'k')} INSERT INTO k SELECT * FROM t WHERE v = 'a'")
    db.execute("INSERT INTO t VALUES (3, 'a')")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "a"), (2, "mine"), (3, "a")])
    source.add("u")
    leat.sql(sink_from("p", "u"))
    db.execute("ALTER TABLE u DROP v; UPDATE u SET id = id")
    source.fails("u", "p")
    db.wait_rows("TABLE p ORDER BY 1", [(1, "a"), (2, "b")])


def test_a_sink_of_a_view_that_was_just_rescaled_has_all_rows(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", rows="SELECT n, n % 20 FROM generate_series(1, 100) n")
    source.read("t")
    view = "CREATE OR REPLACE MATERIALIZED VIEW x WITH (partitions={}) AS SELECT v, COUNT(*) AS n FROM t WHERE id > {} GROUP BY v;"
    leat.sql(view.format(2, 0) + sink_from("o", "x"))
    db.wait_rows("SELECT count(*) FROM o", [(20,)])
    leat.sql("DROP TABLE o;" + view.format(5, 50) + sink_from("o", "x"))
    assert "sink.resync.delete-all" in str(leat.notices), leat.notices
    db.wait_rows("TABLE o ORDER BY 1", db.execute("SELECT v, COUNT(*) FROM t WHERE id > 50 GROUP BY v ORDER BY 1"))


def test_views_of_windows_and_of_hidden_keys_have_all_rows_in_several_partitions(rig: Rig) -> None:
    db, leat = rig.db, Source(rig).leat
    leat.sql(f"""
        CREATE STREAM s (k INT, ts TIMESTAMP) WITH (kafka_topic='s', value_format='json', timestamp='ts', dialect='standard');
        INSERT INTO s VALUES {", ".join(f"({n % 5}, TIMESTAMP '2026-01-01 00:{n:02}:00')" for n in range(30))};
        CREATE MATERIALIZED VIEW w WITH (partitions=4) AS SELECT k, window_start, window_end, COUNT(*) AS n
            FROM TABLE(TUMBLE(TABLE s, DESCRIPTOR(ts), INTERVAL '1' MINUTE)) GROUP BY k, window_start, window_end;
        CREATE MATERIALIZED VIEW h WITH (partitions=4) AS SELECT k FROM s;
        CREATE MATERIALIZED VIEW r WITH (partitions=4) AS SELECT k, ts FROM s QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY ts) <= 6;
        {"".join(sink_from(f"{name}_out", name) for name in "whr")}""")
    for name in "whr":
        db.wait_rows(f"SELECT count(*) FROM {name}_out", [(30,)])
