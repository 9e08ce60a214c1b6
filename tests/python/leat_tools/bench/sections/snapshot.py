"""Measures the peak memory of a broker while its PostgreSQL source takes a large snapshot."""

from ...connectors.rig import Rig, SharedServers
from ..section import Section
from .connectors import CREATE_SOURCE, INSERT, create_tables, wait

BUDGET_MIB = 512


def measure(section: Section) -> None:
    rows = section.sizes.snapshot_rows
    with SharedServers() as shared, Rig(shared) as rig:
        create_tables(rig.db)
        rig.db.execute(INSERT, [1, rows])
        leat = rig.brokers(settings={"leat.memory.bytes": BUDGET_MIB << 20})
        leat.sql(f"CREATE CONNECTION shop WITH ({rig.db.options()}); {CREATE_SOURCE}")

        def is_complete() -> bool:
            connector = leat.connectors()["orders"]
            assert connector["state"] != "failed", connector
            return bool(connector["state"] == "running" and connector["rows"] >= rows)

        wait("the snapshot is complete", is_complete)
        peak_mib = leat.live.usage().peak_mib
        # As a stream, the topic also shows rows that were written twice.
        leat.sql("CREATE STREAM events (after STRUCT<id BIGINT>) WITH (kafka_topic='orders', value_format='JSON')")
        assert leat.sql("SELECT COUNT(*), SUM(after->id) FROM events") == [[rows, rows * (rows + 1) // 2]]
        section.record("leat", "snapshot", {"peak_mib": peak_mib, "budget_mib": BUDGET_MIB})
        assert peak_mib <= BUDGET_MIB, "the broker exceeded its memory budget"
