"""A sink and an application take turns with a few keys, while rows are refused, wait and are replayed. The application's
rows are protected, and must all remain. None of the sink's may outlast its key.

`LEAT_TEST_SEED` is the first seed, and `LEAT_TEST_RUNS` the number of runs."""

import os
import random

from .own_rows import sink
from .postgres_source import Source
from .rig import Rig

TARGET = """
    CREATE TABLE names (v text PRIMARY KEY); INSERT INTO names VALUES ('a'), ('b'), ('mine');
    CREATE TABLE o (id int PRIMARY KEY, v text CHECK (length(v) < 5) REFERENCES names, step int);
    CREATE TABLE child (id int REFERENCES o);
    CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN {refusal}; END';
    CREATE TRIGGER guard BEFORE UPDATE ON o FOR EACH ROW WHEN (OLD.v = 'mine') EXECUTE FUNCTION guard()"""
KEYS = range(1, 9)
STEPS = 60


class Run:
    def __init__(self, rig: Rig, seed: int) -> None:
        self.draw, source, self.db, self.leat = random.Random(seed), Source(rig), rig.db, rig.leat
        self.own_keys, self.step, self.is_paused, self.log = set[int](), 0, False, list[str]()
        # Rows 0 and -1 show how far the sink has come. Two pipelines have no cuts, so they need one partition for that.
        source.create("t", "id int PRIMARY KEY, v text, step int, is_first boolean", "VALUES (0, 'a', 0, true), (-1, 'a', 0, false)")
        partitions, conditions = self.draw.choice([(1, ["true"]), (3, ["true"]), (1, ["is_first", "NOT is_first"])])
        source.read("t")
        self.db.execute(TARGET.format(refusal=self.draw.choice(["RETURN NULL", "RAISE EXCEPTION ''no''"])))
        options = f", 'partitions'='{partitions}', 'sink.buffer-flush.max-rows'='{self.draw.choice([1, 3, 1000])}'"
        self.sql(sink("o", "o", options) + "".join(f"INSERT INTO o SELECT id, v, step FROM t WHERE {it};" for it in conditions))

    def sql(self, text: str) -> None:
        self.log.append(text)
        self.leat.sql(text)

    def execute(self, text: str) -> None:
        self.log.append(text)
        self.db.execute(text)

    def write(self) -> None:
        statements = []
        for key in self.draw.choices(KEYS, k=self.draw.randint(1, 4)):
            value = self.draw.choice(["a", "b", "late", "too long", None, None, None])
            row = f"{key}, '{value}', NULL, {self.draw.choice([False, True])}"
            upsert = f"INSERT INTO t VALUES ({row}) ON CONFLICT (id) DO UPDATE SET (v, is_first) = (excluded.v, excluded.is_first)"
            statements.append(upsert if value else f"DELETE FROM t WHERE id = {key}")
        self.execute("; ".join(statements))

    def settle(self) -> None:
        if self.is_paused:
            self.is_paused = False
            self.sql("RESUME o")
        self.step += 1
        self.execute(f"UPDATE t SET step = {self.step} WHERE id <= 0")
        self.db.wait_rows("SELECT step FROM o WHERE id <= 0", [(self.step,)] * 2)
        self.db.wait_rows("SELECT id FROM o WHERE v = 'mine' ORDER BY 1", [(it,) for it in sorted(self.own_keys)])

    def take_key(self) -> None:
        self.settle()
        key = self.draw.choice(KEYS)
        self.execute(f"INSERT INTO o VALUES ({key}, 'mine') ON CONFLICT DO NOTHING")
        self.own_keys.update(it for (it,) in self.db.execute(f"SELECT id FROM o WHERE id = {key} AND v = 'mine'"))

    def release_key(self) -> None:
        if self.own_keys:
            key = self.draw.choice(sorted(self.own_keys))
            self.own_keys.remove(key)
            self.execute(f"DELETE FROM o WHERE id = {key}")

    def refer(self) -> None:
        """Makes a deletion wait."""
        self.settle()
        self.execute(f"INSERT INTO child SELECT id FROM o WHERE id = {self.draw.choice(KEYS)} AND v <> 'mine' FOR KEY SHARE")

    def end_references(self) -> None:
        self.execute("DELETE FROM child")

    def pause(self) -> None:
        self.is_paused = True
        self.sql("PAUSE o")

    def resync(self) -> None:
        self.is_paused = False
        self.sql("RESUME o RESYNC")

    def replace_table(self) -> None:
        """Makes the table look like a copy."""
        self.settle()
        self.execute("UPDATE leat_offsets SET target = 'names'")

    def kill(self) -> None:
        self.log.append("kill")
        self.leat.kill(1)
        self.leat.start(1)

    def check(self) -> None:
        self.settle()
        self.execute("DELETE FROM child; INSERT INTO names VALUES ('late'); DELETE FROM t WHERE v = 'too long'")
        self.settle()
        self.db.wait_rows("SELECT * FROM o WHERE v <> 'mine' AND id NOT IN (SELECT id FROM t)", [])
        self.resync()
        self.settle()
        expected = {**dict(self.db.execute("SELECT id, v FROM t")), **dict.fromkeys(self.own_keys, "mine")}
        self.db.wait_rows("SELECT id, v FROM o ORDER BY 1", sorted(expected.items()))


def test_each_row_stays_with_its_owner(rig: Rig) -> None:
    first = int(os.environ.get("LEAT_TEST_SEED", "1"))
    for seed in range(first, first + int(os.environ.get("LEAT_TEST_RUNS", "3"))):
        with Rig(rig.shared) as own:
            run = Run(own, seed)
            kinds = {
                run.write: 12, run.settle: 3, run.take_key: 5, run.release_key: 2, run.refer: 2, run.end_references: 1,
                run.pause: 2, run.resync: 2, run.replace_table: 1, run.kill: 1,
            }
            try:
                for step in run.draw.choices(list(kinds), list(kinds.values()), k=STEPS):
                    step()
                run.check()
            except Exception as error:
                error.add_note("\n".join([f"LEAT_TEST_SEED={seed}, after", *run.log, own.diagnosis()]))
                raise
