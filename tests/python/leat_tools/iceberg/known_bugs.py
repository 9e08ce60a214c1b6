"""Ten bugs of other Iceberg writers. Each docstring has the failure, and its report on GitHub."""

import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from functools import partial
from itertools import product
from pathlib import Path

import pyarrow as pa
from pyiceberg.manifest import DataFileContent

from ..connectors.rig import Brokers
from ..leat import run_leat
from ..wait import wait_until
from .catalog_proxy import Response, error
from .lakes import Directory, Lake
from .partitions import NEW_YEAR
from .rig import Rig
from .rows import from_arrow
from .sink import Sink, Workload, append, declare, workloads

REWRITE_ALL = "options => map('rewrite-all', 'true')"
UNMAINTAINED = {"maintenance": "false"}


def test_a_kill_after_a_commit_adds_no_file_twice(rig: Rig) -> None:
    """A file was added twice: apache/iceberg/issues/16282."""
    proxy = rig.catalog_proxy()
    leat = rig.writers(lake := rig.in_catalog(proxy.port))
    for sink in workloads(rig, leat, lake):
        held = proxy.hold(sink.name, is_applied=True)
        sink.change()
        held.wait()
        leat.kill(1)
        assert held.release() == 200
        leat.start(1)
        sink.finish()


def test_a_kill_before_the_version_hint_adds_no_file_twice(rig: Rig) -> None:
    """The same without a catalog, where a commit takes two writes."""
    leat = rig.writers(lake := rig.in_directory())
    for sink in workloads(rig, leat, lake):
        hint = Path(lake.location(sink.name), "metadata/version-hint.text")
        earlier = hint.read_bytes()
        sink.advance()
        leat.kill(1)
        hint.write_bytes(earlier)
        leat.start(1)
        sink.wait()
        sink.finish()


@contextmanager
def deposed(leat: Brokers, sink: Sink) -> Iterator[None]:
    """Freezes the sink's broker until the block ends. Another broker has taken over when it starts."""
    node = wait_until("the sink has a broker", lambda: leat.connectors()[sink.name]["broker"])
    leat.pause(node)
    server = leat.servers.pop(node)
    leat.nodes.remove(node)
    try:
        wait_until("the sink has moved", lambda: leat.connectors()[sink.name]["broker"] not in (node, None))
        yield
    finally:
        leat.servers[node], leat.nodes = server, sorted([*leat.nodes, node])
        leat.resume(node)
    leat.wait_ready(node)


def test_a_deposed_committer_loses_and_repeats_nothing(rig: Rig) -> None:
    """Data was lost: apache/iceberg/issues/17551."""
    proxy = rig.catalog_proxy()
    leat = rig.writers(lake := rig.in_catalog(proxy.port), 3)
    for sink in workloads(rig, leat, lake):
        stale = proxy.hold(sink.name)
        sink.change()
        stale.wait()
        with deposed(leat, sink):
            sink.advance()
            assert stale.release() == 409
        sink.finish()

        # Now the deposed committer wins against its successor.
        stale = proxy.hold(sink.name)
        sink.change()
        stale.wait()
        successor = proxy.hold(sink.name)
        with deposed(leat, sink):
            successor.wait()
            assert sorted([stale.release(), successor.release()]) == [200, 409]
            sink.advance()
        sink.finish()


def test_a_deposed_committer_without_a_catalog_loses_and_repeats_nothing(rig: Rig) -> None:
    proxy = rig.proxy(rig.shared.minio_port)
    leat = rig.writers(lake := rig.in_bucket(proxy.port), 3)
    for sink in workloads(rig, leat, lake):
        before = lake.files(sink.name)
        proxy.stall()
        sink.change()

        def has_uploaded() -> bool:
            """Lets one response pass at a time, since the sink may first load its table."""
            if lake.files(sink.name) - before:
                return True
            proxy.stall(after_bytes=1)
            return False

        wait_until("the sink uploads a file", has_uploaded, interval_s=0.05)
        with deposed(leat, sink):
            proxy.restore()
            sink.advance(3)
        sink.finish()


def test_an_error_for_a_successful_commit_deletes_and_repeats_nothing(rig: Rig) -> None:
    """Live manifests were deleted: apache/iceberg/issues/15050."""
    proxy = rig.catalog_proxy()
    leat = rig.writers(lake := rig.in_catalog(proxy.port))
    statuses: list[int | None] = []

    def fail(is_applied: bool, response: Response | None, forward: Callable[[], Response]) -> Response | None:
        statuses.append(forward()[0] if is_applied else None)
        return response

    # A gateway that repeats a commit gets a conflict for it.
    responses = [error(503, "ServiceUnavailableException"), error(500, "CommitStateUnknownException"), error(409, "CommitFailedException"), None]
    for sink in workloads(rig, leat, lake):
        for is_applied, response in product((True, False), responses):
            proxy.intercept(sink.name, partial(fail, is_applied, response))
            sink.advance()
            assert wait_until("the commit has failed", lambda: statuses).pop() == (200 if is_applied else None)
        sink.finish()


def test_the_position_survives_the_expiry_of_its_snapshots(rig: Rig) -> None:
    """The position was lost: apache/iceberg/issues/5846."""
    leat = rig.writers(lake := rig.in_catalog())
    sinks = workloads(rig, leat, lake, UNMAINTAINED)
    for sink in sinks:
        sink.advance()
    leat.stop(1)
    for sink in sinks:
        sink.call("rewrite_data_files", REWRITE_ALL)
        sink.call("expire_snapshots", "older_than => TIMESTAMP '2999-01-01'")
        [snapshot] = sink.table.snapshots()
        assert "leat.position" not in snapshot.model_dump_json()
    leat.start(1)
    for sink in sinks:
        sink.finish()


def test_a_new_cluster_continues_a_table_with_all_its_rows(rig: Rig) -> None:
    """New files were dropped for their low offsets: apache/iceberg/pull/16360."""
    first = rig.writers(lake := rig.in_directory())
    sinks = workloads(rig, first, lake)
    for sink in sinks:
        sink.advance(2)
    first.stop(1)
    second = rig.writers(lake)
    for old in sinks:
        new = Workload(rig, second, lake, old.name)
        new.model, new.rounds = old.model, old.rounds
        new.finish()


def test_a_restored_cluster_stops_until_a_resync(rig: Rig) -> None:
    """The stored offsets were invalid: redpanda-data/redpanda/pull/25139."""
    (backups := rig.directory / "backups").mkdir()
    leat = rig.writers(lake := rig.in_directory(), settings={"leat.remote.url": backups.as_uri()})
    keyed, keyless = sinks = workloads(rig, leat, lake)
    leat.command("backup")
    restored = keyed.model
    for sink in sinks:
        sink.advance()
    leat.stop(1)
    shutil.rmtree(data := leat.directory / "node-1")
    voters = f"1@127.0.0.1:{leat.ports[1].peers}"
    run_leat("restore", "--from", backups.as_uri(), "--data-dir", data, "--node-id", 1, "--cluster-id", "second", "--voters", voters)
    leat.start(1)
    keyed.model = restored
    for sink in sinks:
        leat.wait_state(sink.name, "paused")
        before = sink.rows()
        # The topic grows beyond the table's position, so that only the leader epochs show the difference.
        for _ in range(3):
            sink.change()
        leat.sql(f"RESUME {sink.name}")
        assert f"RESUME {sink.name} RESYNC" in sink.wait_failure()
        assert sink.rows() == before
        leat.sql(f"RESUME {sink.name} RESYNC")
    keyed.finish()
    # Without a key, rows can repeat or be missing, except those of later records.
    leat.wait_state("keyless", "running")
    keyless.write({-1: "later"})
    rows = wait_until("the later record arrives", lambda: found if (-1, "later") in (found := keyless.rows()) else None)
    assert rows[-1, "later"] == 1 and before.keys() <= rows.keys() <= set(keyless.model.items())


def test_deletions_reach_a_file_that_was_rewritten_meanwhile(rig: Rig) -> None:
    """Deletes missed the new file: apache/iceberg/issues/2308."""
    proxy = rig.catalog_proxy()
    leat = rig.writers(lake := rig.in_catalog(proxy.port))
    for sink in workloads(rig, leat, lake, UNMAINTAINED):
        sink.advance()
        held = proxy.hold(sink.name)
        sink.change()
        held.wait()
        assert sink.call("rewrite_data_files", REWRITE_ALL)[0]["rewritten_data_files_count"] > 1
        assert held.release() == 409
        sink.wait()
        sink.finish()
        assert leat.connectors()[sink.name]["retries"] == 0


def survive_other_engines(rig: Rig, lake: Lake) -> None:
    sink = Workload(rig, rig.writers(lake), lake, "keyed", UNMAINTAINED)
    sink.advance(3)
    modes = "'write.delete.mode'='merge-on-read', 'write.delete.granularity'='partition'"
    sink.spark(f"ALTER TABLE {{table}} SET TBLPROPERTIES ({modes})")
    sink.spark("DELETE FROM {table} WHERE id % 50 = 10")
    sink.model = {key: v for key, v in sink.model.items() if key % 50 != 10}
    sink.finish()

    sink.call("rewrite_position_delete_files", REWRITE_ALL)
    assert len(sink.live_files(DataFileContent.POSITION_DELETES)) == 1 < len(sink.live_files()), "no delete file is shared"
    # The sink changes one of the data files that share it.
    sink.write({0: None, 1: "one file"})
    sink.verify(sink.model.items())
    sink.finish()

    sink.spark("INSERT INTO {table} VALUES (-1, 'foreign'), (-2, 'foreign'), (-2, 'foreign'), (5, 'foreign')")
    sink.call("rewrite_data_files", REWRITE_ALL)
    # SeaweedFS refuses the names of the files that this writes.
    if isinstance(lake, Directory):
        sink.call("rewrite_manifests")
    sink.model[-1] = "foreign"
    sink.write({-2: "own", 5: "own"})
    sink.finish()

    sink.spark("DELETE FROM {table} WHERE id % 10 < 4 AND id > 0")
    sink.model = {key: v for key, v in sink.model.items() if key % 10 >= 4 or key <= 0}
    sink.advance()
    assert sink.leat.connectors()["keyed"]["retries"] == 0, "the sink has read all keys again"
    sink.leat.sql("ALTER TABLE keyed SET ('maintenance'='true')")
    sink.advance(4)
    sink.finish()


def test_spark_deletes_and_compacts_in_a_catalog(rig: Rig) -> None:
    """Shared delete files broke the writer: datazip-inc/olake/pull/925."""
    survive_other_engines(rig, rig.in_catalog())


def test_spark_deletes_and_compacts_in_a_directory(rig: Rig) -> None:
    survive_other_engines(rig, rig.in_directory())


def times(rig: Rig, options: dict[str, str], offsets: list[timedelta]) -> tuple[Sink, pa.Table]:
    leat = rig.writers(lake := rig.in_directory())
    declare(leat, "input", "ts TIMESTAMP(6)")
    rows = pa.table({"ts": [NEW_YEAR + offset for offset in offsets]})
    append(leat, "input", ({"ts": at.isoformat()} for at in rows["ts"].to_pylist()))
    sink = Sink(rig, leat, lake, "lake", options)
    sink.read_from("input")
    sink.wait_rows(from_arrow(rows))
    return sink, rows


def test_a_filter_finds_the_latest_timestamp(rig: Rig) -> None:
    """The upper bound was truncated to milliseconds: delta-io/delta/issues/7444."""
    sink, rows = times(rig, {}, [timedelta(microseconds=count) for count in (1, 500, 123_999)])
    assert all(file.lower_bounds and file.upper_bounds for file in sink.live_files())
    filters = ["ts = '{}.123999+00:00'", "ts >= '{}.123999+00:00'", "ts > '{}.123+00:00'", "ts <= '{}.000001+00:00'"]
    sink.check_filters(rows, [where.format("2026-01-01T00:00:00") for where in filters])


def test_a_filter_finds_the_rows_of_a_day_partition(rig: Rig) -> None:
    """The manifest list had null bounds, so no rows were read: ClickHouse/ClickHouse/issues/118905."""
    sink, rows = times(rig, {"partition-by": "day(ts)"}, [timedelta(hours=hours) for hours in range(0, 72, 6)])
    table = sink.table
    for manifest in table.snapshots()[-1].manifests(table.io):
        assert manifest.partitions and all(summary.lower_bound and summary.upper_bound for summary in manifest.partitions)
    second_day = "ts >= '2026-01-02T00:00:00+00:00' AND ts < '2026-01-03T00:00:00+00:00'"
    sink.check_filters(rows, [second_day, "ts = '2026-01-03T18:00:00+00:00'"])
    assert 0 < len(list(table.scan(second_day).plan_files())) < len(sink.live_files())
