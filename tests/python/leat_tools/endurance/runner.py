"""Runs all features together on five secured brokers: starts on an old release, upgrades, injects faults, and
restores a backup. The directory of a failed run is kept."""

import argparse
import json
import logging
import os
import shutil
import signal
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path

from ..cluster import Cluster
from ..connectors.proxy import Proxy
from ..connectors.servers import Database, Postgres
from ..leat import require_binary
from ..ports import free_port
from ..releases import RELEASES, release_binary
from ..seed import choose_seed
from ..tiering import minio
from ..wait import wait_until
from .actions import Actions
from .backups import Backups
from .brokers import Brokers
from .churn import Tenants
from .connectors import Ledger, Mirror, Webhook
from .groups import Group, Member
from .logs import Logs
from .mirror import Mirrored
from .model import Delivery, amount
from .pipelines import WINDOW_IDS, Balance, Totals, pipelines
from .postgres import Dashboard, Upserts
from .reader import Reader
from .resources import JUDGED_S_MIN, WARM_UP_S, Resources, is_flat
from .schemas import Evolving
from .storage import Compacted, Tiered
from .supervisor import Supervisor
from .transactions import Events, Relay
from .workload import STALL_TIMEOUT_S, eventually, retry


class Scenario:
    def __init__(self, stack: ExitStack, root: Path, old: Path, supervisor: Supervisor, duration_s: float) -> None:
        self.supervisor, self.report, self.duration_s = supervisor, supervisor.report, duration_s
        self.bucket = stack.enter_context(minio.running(root, store_port := free_port()))
        self.database, store = Database(Postgres(stack)), stack.enter_context(closing(Proxy(store_port)))
        self.brokers = brokers = Brokers(root, old, require_binary(), store.port)
        stack.enter_context(brokers)
        self.mirrored = Mirrored("mirrored", brokers, stack.enter_context(Cluster(root / "source", 1, binary=old)))
        self.actions = Actions(brokers, store, self.database, supervisor.seed, self.report)
        self.events, self.readings, self.backups = Events("events", brokers), Evolving("readings", brokers), Backups(brokers, store_port)

    def run(self) -> None:
        self.start_old_features()
        self.upgrade()
        self.start_new_features()
        self.supervisor.start(resources := Resources(self.brokers, self.bucket))
        self.disturb()
        self.supervisor.stop(resources)
        self.judge(resources)
        self.restore(self.drain())

    def start_old_features(self) -> None:
        brokers, events, readings = self.brokers, self.events, self.readings
        retry(brokers.set_password, "app")
        retry(brokers.command, "acl", "add", "app", "--allow", "all", "--topic", "*", "--group", "*", "--transactional-id", "*")
        self.actions.pipelines += pipelines(events, "old", 0, "amount * 3")
        decoded = "STREAM decoded WITH (kafka_topic='decoded', value_format='JSON') AS SELECT id, amount FROM readings"
        self.supervisor.start(
            events, Reader(brokers, "events", Delivery(), lambda: events.end),
            Relay("relayed", events), Reader(brokers, "relayed", Delivery(0, lambda id: 2 * amount(id)), lambda: events.end),
            *(Member(group, number) for group in (Group("classic", events), Group("consumer", events)) for number in (1, 2)),
            *self.actions.pipelines, Totals("totals", events, 0), Compacted("compacted", brokers), Tiered("tiered", brokers),
            readings, Reader(brokers, "decoded", Delivery(), lambda: readings.end, decoded), Tenants("tenants", brokers), self.backups)
        self.wait_for_checks("the old release runs")

    def upgrade(self) -> None:
        brokers = self.brokers
        for node in self.actions.rng.sample(brokers.nodes, len(brokers.nodes)):
            time.sleep(self.duration_s / 100)
            self.actions.upgrade(node)
            if len(brokers.upgraded) == 3:
                self.actions.kill()
        retry(brokers.command, "cluster", "upgrade", "--execute")
        newest = retry(brokers.metric, 1, "leat_feature_level_newest")
        eventually("the feature levels", lambda: {brokers.metric(node, "leat_feature_level") for node in brokers.nodes}, {newest})
        self.report(f"raised the feature level to {newest:.0f}")

    def start_new_features(self) -> None:
        brokers, events = self.brokers, self.events
        first = events.end // WINDOW_IDS * WINDOW_IDS
        retry(brokers.sql, "CREATE OR REPLACE FUNCTION triple(x BIGINT) RETURNS BIGINT RETURN x * 3")
        self.actions.pipelines += (added := pipelines(events, "new", first, "triple(amount)"))
        self.supervisor.start(
            *added, Dashboard("dashboard", events, first), Balance("balance", events, first), Upserts("upserts", brokers),
            Mirror(brokers, self.database), Ledger(events, first, self.database), Webhook(events, first),
            self.mirrored, Reader(brokers, "mirrored", Delivery(), lambda: self.mirrored.end))
        self.wait_for_checks("the new features run")

    def wait_for_checks(self, message: str) -> None:
        wait_until(message, lambda: all(workload.checks for workload in self.supervisor.intact()), 2 * STALL_TIMEOUT_S)
        self.report(message)

    def disturb(self) -> None:
        for action in self.actions.schedule(time.monotonic() + self.duration_s):
            self.supervisor.guard(action.__name__, action)
            time.sleep(self.actions.rng.uniform(0, min(self.duration_s / 30, 30)))
            self.brokers.wait_ready(*self.brokers.nodes)
            # Faults in quick succession could otherwise add up to a stall.
            recent = time.monotonic() - STALL_TIMEOUT_S / 3
            wait_until("workloads recover", lambda: all(each.checked_at > recent for each in self.supervisor.intact()), STALL_TIMEOUT_S)

    def judge(self, resources: Resources) -> None:
        if not (trends := resources.trends()):
            self.report(f"NOT CHECKED: whether resources stay flat, which needs --minutes {(WARM_UP_S + JUDGED_S_MIN) // 60 + 5} or more")
        for name, medians in trends.items():
            self.report(f"{name:26}" + "".join(f"{value:10.0f}" for value in medians))
            if not is_flat(name, medians):
                self.supervisor.fail(name, f"it grows: {medians}")

    def drain(self) -> str:
        """Checks the results of all input, and returns a scheduled restore point that was taken under load."""
        supervisor, brokers = self.supervisor, self.brokers
        for workload in supervisor.intact():
            workload.mark()
        marked = time.strftime("%Y%m%dT%H%M%S", time.gmtime(time.time() + 1))
        wait_until("another restore point", lambda: self.backups.verified > marked, STALL_TIMEOUT_S)
        point = self.backups.verified
        supervisor.stop(self.events, self.readings, self.mirrored)
        supervisor.stop(*supervisor.intact())
        self.actions.remove_kept_logs()
        supervisor.guard("health", self.check_health)
        brokers.stop(*brokers.nodes)
        return point

    def check_health(self) -> None:
        brokers = self.brokers
        eventually("the cluster's problems", lambda: [
            problem for problem in json.loads(brokers.http("GET", "/v1/cluster/health"))["problems"] if problem["severity"] != "notice"], [])
        retry(brokers.command, "doctor")
        for server in brokers.servers.values():
            if not (server.data_dir / "journal").exists():
                self.supervisor.fail("journal", f"{server.data_dir.name} has no journal after the upgrade")
        if not any(retry(brokers.metric, node, "leat_remote_downloads_total") for node in brokers.nodes):
            self.supervisor.fail("tiered", "no record was read from the store")

    def restore(self, point: str) -> None:
        self.report(f"restore {point}")
        self.brokers.restore(point)
        for workload in self.supervisor.intact():
            self.supervisor.guard(f"restored {workload.name}", workload.check_restored)


def main() -> int:
    parser = argparse.ArgumentParser(prog="leat_tools endurance", description=__doc__)
    parser.add_argument("--minutes", type=float, default=120, help="how long to inject faults after the upgrade")
    parser.add_argument("--seed", type=int)
    parser.add_argument("--old", default=RELEASES[-1], metavar="RELEASE", help="a commit, a tag or the path of a binary")
    parser.add_argument("--keep-going", action="store_true", help="continue after a failure, although its records will expire")
    options = parser.parse_args()
    old, seed, root = Path(release_binary(options.old)), choose_seed(options.seed), Path(tempfile.mkdtemp(prefix="leat-endurance-"))
    os.environ.update(minio.CREDENTIALS)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    logging.basicConfig(filename=root / "clients.log", level=logging.INFO, format="%(asctime)s %(threadName)s %(message)s")
    supervisor = Supervisor(Logs(root), seed)
    supervisor.report(f"logs and data are in {root}")
    with ExitStack() as stack:
        scenario = supervisor.spawn("scenario", Scenario(stack, root, old, supervisor, options.minutes * 60).run)
        while scenario.is_alive() and (options.keep_going or not supervisor.failures):
            scenario.join(2)
            supervisor.inspect()
        failures = list(supervisor.failures)
    for workload in list(supervisor.threads):
        print(f"{workload.name:20}{workload.checks:8} checks{workload.errors:6} failed steps")
    print(*failures, f"FAILED: see {root}" if failures else "passed", sep="\n")
    if not failures:
        shutil.rmtree(root)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
