"""What users, operators and machines do during a run. All brokers are up after each event."""

import shutil
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from ..leat import run_leat
from ..wait import TIMEOUT_S
from .brokers import Refused
from .clients import Application
from .scenario import Scenario, compare
from .sources import FUTURE_S
from .statements import ENDLESS, QUERIES


def add_partitions(run: Scenario) -> None:
    """Beside a live query, which must read the new partitions too."""
    sources = run.sources
    query = f"SELECT id FROM orders EMIT CHANGES LIMIT {len(sources.rows['orders']) + run.size.rows};"
    with ThreadPoolExecutor() as pool:
        live = pool.submit(run.brokers.sql, query)
        for topic in run.rng.sample(sorted(sources.partitions), 2):
            sources.partitions[topic] += run.rng.randint(1, 2)
            run.brokers.command("topic", "alter", topic, "--partitions", sources.partitions[topic], "--timeout", TIMEOUT_S)
            sources.writer.wait_for_partitions(topic, sources.partitions[topic])
        run.write()
        compare(query, live.result(), sources.expected("SELECT id FROM orders"))


def move_keys(run: Scenario) -> None:
    run.sources.salt = run.rng.getrandbits(32)


def long_pause(run: Scenario) -> None:
    name = run.rng.choice(("ALL", run.rng.choice(run.ordinary).name))
    run.execute(f"PAUSE {name};")
    time.sleep(FUTURE_S + 1)
    run.write()
    run.execute(f"RESUME {name};")


def kill_broker(run: Scenario) -> None:
    node = run.rng.choice(run.brokers.nodes)
    run.brokers.kill(node)
    run.write()
    run.brokers.start(node)


def restart_broker(run: Scenario) -> None:
    run.brokers.restart(run.rng.choice(run.brokers.nodes))


def outage(run: Scenario) -> None:
    run.brokers.kill(*run.brokers.nodes)
    time.sleep(FUTURE_S + 1)
    run.brokers.start(*run.brokers.nodes)


def restore(run: Scenario) -> None:
    """Loses every disk. Producers pause for the backup, and pipelines do not."""
    brokers, cluster_id = run.brokers, run.new_name("restored")
    run.application.finish()
    brokers.command("backup", "--timeout", TIMEOUT_S)
    brokers.kill(*brokers.nodes)
    old_store = brokers.store.rename(brokers.directory / f"before-{cluster_id}")
    brokers.store.mkdir()
    voters = ",".join(f"{node}@127.0.0.1:{brokers.ports[node].peers}" for node in brokers.nodes)
    for node, server in brokers.servers.items():
        shutil.rmtree(server.data_dir)
        run_leat("restore", "--from", old_store, "--data-dir", server.data_dir, "--node-id", node, "--cluster-id", cluster_id,
                 "--voters", voters, "--set", f"leat.remote.url=file://{brokers.store}")
    brokers.start(*brokers.nodes)
    run.sources.writer.reconnect()
    run.application.writer.reconnect()
    run.application = Application(run.application.writer)


def new_pipeline(run: Scenario) -> None:
    run.ordinary.append(run.unused.pop())
    run.create(run.ordinary[-1])


def endless_pipeline(run: Scenario) -> None:
    name, script = run.new_name("endless"), run.rng.choice(ENDLESS)
    run.execute(script.format(name))
    run.write()
    time.sleep(run.rng.uniform(2, 6))
    run.execute(f"TERMINATE {name};")


def fifty_queries(run: Scenario) -> None:
    expected = {query: run.sources.expected(query) for query in QUERIES}

    def outcome(query: str) -> str:
        try:
            compare(query, run.brokers.sql(f"{query};"), expected[query])
        except Refused as error:
            if error.kind != "exhausted":
                raise
            return "queries stopped with a reason"
        return "queries equal to DuckDB"

    with ThreadPoolExecutor(50) as pool:
        outcomes = pool.map(outcome, run.rng.choices(QUERIES, k=50))
        run.execute(f"PAUSE {run.aggregate.name}; RESUME {run.aggregate.name};")
        run.counts.update(outcomes)


def upgrade(run: Scenario) -> None:
    run.execute(f"UPGRADE {run.aggregate.name};")
    run.aggregate.rules = 3


def rescale(run: Scenario) -> None:
    statement, savepoint = run.rng.choice([it for it in run.ordinary if it.kind == "TABLE"]), run.new_name("savepoint")
    if statement.rules == 2:
        upgrade(run)
    run.execute(f"SAVEPOINT {statement.name} '{savepoint}';")
    run.write()
    statement.partitions += run.rng.randint(1, 2)
    run.execute(statement.create("CREATE OR REPLACE", f"START FROM SAVEPOINT '{savepoint}'"))


def add_columns(run: Scenario) -> None:
    upgrade(run)
    column, statement = run.new_name("added"), run.aggregate
    run.execute(f"ALTER STREAM orders ADD COLUMN {column} BIGINT;")
    statement.select = statement.select.replace(" FROM ", f", MAX({column}) AS {column} FROM ", 1)
    run.execute(statement.create("CREATE OR REPLACE"))


EVENTS: tuple[Callable[[Scenario], None], ...] = (
    add_partitions, move_keys, long_pause, kill_broker, restart_broker, outage, restore, new_pipeline, endless_pipeline, fifty_queries,
    upgrade, rescale, add_columns,
)
