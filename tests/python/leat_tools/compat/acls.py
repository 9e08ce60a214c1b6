"""Compares ACL decisions with Apache Kafka's. The test checks random sets of ACLs against a model,
first on Kafka with its standard authorizer and then, with the same seed, on Leat. Admin batches
with duplicate, unauthorized and throttled entries are compared too."""

import argparse
import os
import subprocess
import tempfile
from pathlib import Path

from .. import apache_kafka
from ..seed import choose_seed
from ..workspace import ROOT

SETTINGS = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
    "controller.quorum.append.linger.ms=0",
]
# Each gets a new Kafka, since both change the ACLs and quotas of the whole cluster.
TESTS = ["security::batches", "security::random_acls"]


def run_test(test: str, env: dict[str, str]) -> int:
    cargo = ["cargo", "test", "--locked", "--workspace", "--test", "it"]
    return subprocess.run([*cargo, test, "--", "--nocapture"], cwd=ROOT, env=env).returncode


def compare(test: str, env: dict[str, str]) -> int:
    with tempfile.TemporaryDirectory() as directory:
        try:
            bootstrap = apache_kafka.start(Path(directory), SETTINGS)
            status = run_test(test, env | {"LEAT_TEST_BOOTSTRAP": bootstrap})
        finally:
            apache_kafka.stop(Path(directory))
    return status or run_test(test, env)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sets", nargs="?", type=int, default=10_000, help="number of ACL sets (default: %(default)s)")
    env = os.environ | {"LEAT_TEST_RULE_SETS": str(parser.parse_args().sets)}
    env["LEAT_TEST_RULE_SEED"] = env.get("LEAT_TEST_RULE_SEED") or str(choose_seed(None, 0x1EA7))
    return max(abs(compare(test, env)) for test in TESTS)
