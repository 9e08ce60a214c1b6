"""librdkafka's load generator, built from the sources in the npm package node-rdkafka."""

import random
import re
import shutil
import string
import subprocess
import tarfile

from .machine import cache_dir, log_progress, run_client

PACKAGE = "node-rdkafka@3.6.1"


def install():
    binary = cache_dir() / "rdkafka_performance"
    if not binary.exists():
        for tool in ("npm", "cc", "make"):
            if not shutil.which(tool):
                raise RuntimeError(f"{tool} is needed to build rdkafka_performance, and is not on PATH")
        log_progress(f"building rdkafka_performance from {PACKAGE}")
        work = cache_dir() / "node-rdkafka"
        shutil.rmtree(work, ignore_errors=True)
        work.mkdir()
        subprocess.run(["npm", "pack", "--silent", PACKAGE], cwd=work, check=True, stdout=subprocess.DEVNULL)
        with tarfile.open(next(work.glob("*.tgz"))) as archive:
            archive.extractall(work, filter="data")
        source = work / "package/deps/librdkafka"
        with open(work / "build.log", "wb") as log:
            for command in (["bash", "./configure", "--enable-static", "--enable-zstd", "--disable-ssl", "--disable-sasl", "--disable-curl"],
                            ["make", "-j2", "libs"], ["make", "-C", "examples", "rdkafka_performance"]):
                subprocess.run(command, cwd=source, check=True, stdout=log, stderr=log)
        shutil.copy(source / "examples/rdkafka_performance", binary)
        shutil.rmtree(work)
    return binary


def version() -> str:
    usage = run_client([install()], check=False)
    return re.findall(r"librdkafka version (\d[\d.]*)", usage.out + usage.err)[0]


def letters(size):
    """Returns random letters from a fixed seed."""
    return "".join(random.Random(7).choices(string.ascii_uppercase, k=size))


def produce(bootstrap: str, topic: str, records: int, size: int) -> float:
    """Returns the client's CPU seconds."""
    command = [install(), "-P", "-t", topic, "-b", bootstrap, "-s", size, "-c", records, "-a", -1, "-m", letters(size), "-q",
               "-X", "linger.ms=5", "-X", "batch.size=262144", "-X", "queue.buffering.max.messages=200000"]
    # The tool also exits with an error if it merely counted one record fewer than were delivered.
    done = run_client(command, check=False)
    output = done.out + done.err
    if f", {records} delivered (" not in output or re.search(r"[1-9]\d* (delivery )?failed", output):
        raise RuntimeError(output[-1500:])
    return done.cpu


def consume(bootstrap: str, topic: str, records: int, partitions: int) -> float:
    """Returns the client's CPU seconds."""
    # `check.crcs` restores the library's default, which the load generator overrides.
    command = [install(), "-C", "-t", topic, "-b", bootstrap, "-o", "beginning", "-c", records, "-q", "-X", "check.crcs=false"]
    for partition in range(partitions):
        command += ["-p", partition]
    return run_client(command).cpu
