"""Each snapshot of a view or a query is one consistent cut."""

import random
from collections import Counter

import pyarrow.compute as pc

from ..connectors.transactions import repeating
from ..seed import choose_seed
from ..wait import wait_until
from .rig import Rig
from .sink import Sink, append, declare

BALANCES = """
    SELECT account, SUM(amount) AS balance FROM (
    SELECT payer AS account, -amount AS amount FROM transfers UNION ALL SELECT payee, amount FROM transfers) entries GROUP BY account"""


def test_every_snapshot_of_balances_sums_to_zero(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory(), settings={"leat.pipeline.memory.bytes": 4 << 20})
    declare(leat, "transfers", "payer INT, payee INT, amount BIGINT")
    leat.sql(f"CREATE MATERIALIZED VIEW balances WITH (partitions=5) AS {BALANCES}")
    options = {"commit-interval": "1 ms", "snapshot.num-retained.max": "1000"}
    sinks = Sink(rig, leat, lake, "of_view", options), Sink(rig, leat, lake, "of_query", options | {"partition-by": "bucket(3, account)"})
    sinks[0].read_from("balances")
    sinks[1].read_query(BALANCES)
    generator, balances = random.Random(choose_seed(None)), Counter[int]()

    def transfer(count: int = 20, accounts: int = 200) -> None:
        transfers = [(generator.randrange(accounts), generator.randrange(accounts), generator.randrange(1, 1000)) for _ in range(count)]
        append(leat, "transfers", ({"payer": payer, "payee": payee, "amount": amount} for payer, payee, amount in transfers))
        for payer, payee, amount in transfers:
            balances[payer] -= amount
            balances[payee] += amount

    def transfer_for_a_while() -> None:
        counts = {sink: len(sink.table.snapshots()) for sink in sinks}
        with repeating(transfer):
            wait_until("both sinks commit", lambda: all(len(sink.table.snapshots()) > count + 20 for sink, count in counts.items()))

    transfer()
    for sink in sinks:
        wait_until("the table has rows", sink.rows)
    transfer_for_a_while()
    # These cuts exceed the sinks' buffers.
    transfer(30_000, 50_000)
    leat.kill(1)
    leat.start(1)
    transfer_for_a_while()
    for sink in sinks:
        sink.verify(balances.items())
        table = sink.table
        for snapshot in table.snapshots():
            total = pc.sum(table.scan(snapshot_id=snapshot.snapshot_id).to_arrow()["balance"], min_count=0).as_py()
            assert total == 0, f"{sink.name} sums to {total} in {snapshot!r}"
