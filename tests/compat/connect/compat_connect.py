"""Tests Kafka Connect in distributed mode: its three internal topics, two workers, and the bundled
file source and sink. CLASSPATH must contain Connect."""

from checks import Checks, equal
from leat_tools.wait import wait_until
from stage import Stage
from worker import WAIT, Worker

checks = Checks("connect")
check, name = checks.check, checks.topic


def running(worker, among):
    """Waits until both connectors and their tasks run on these workers."""
    addresses = {w.address() for w in among}

    def so():
        states = [worker.state(c) for c in (source, sink)]
        return all(s and set(s) <= addresses for s in states)

    wait_until("both connectors run", so)


def write(first, last):
    with open(stage.directory / "in", "a") as file:
        file.writelines(f"line {i}\n" for i in range(first, last))


def arrived(count):
    """Waits until the sink's file has the first `count` lines, and returns all its lines."""
    want = [f"line {i}" for i in range(count)]

    def lines():
        return (stage.directory / "out").read_text().splitlines() if (stage.directory / "out").exists() else []

    wait_until(f"{count} lines", lambda: set(want) <= set(lines()))
    return lines()


def committed(worker, connector, ready):
    """Waits until the connector's committed offset satisfies `ready`."""
    def so():
        about = worker.call_api(f"/connectors/{connector}/offsets")
        return about and about["offsets"] and ready(about["offsets"][0]["offset"])

    wait_until(f"offsets of {connector}: {worker.call_api(f'/connectors/{connector}/offsets')}", so)


def settled(worker, count):
    """Waits until both the source and the sink have committed `count` lines."""
    size = len("".join(f"line {i}\n" for i in range(count)))
    committed(worker, source, lambda offset: offset["position"] == size)
    committed(worker, sink, lambda offset: offset["kafka_offset"] == count)


source, sink, workers = f"{name}-source", f"{name}-sink", []
with Stage(checks) as stage:
    with check("two workers create their topics and form a group"):
        workers.append(Worker(stage, 1))
        wait_until("the first serves", workers[0].serves)
        workers.append(Worker(stage, 2))
        wait_until("the second serves", workers[1].serves)
    one, two = workers
    with check("a file source and a file sink: every line arrives once, in order"):
        write(0, 500)
        for connector, kind, file, more in ((source, "Source", "in", {"topic": f"{name}-lines"}),
                                            (sink, "Sink", "out", {"topics": f"{name}-lines"})):
            config = {"connector.class": f"FileStream{kind}", "tasks.max": 1, "file": str(stage.directory / file), **more}
            one.request(f"/connectors/{connector}/config", "PUT", config)
        running(two, workers)
        equal(arrived(500), [f"line {i}" for i in range(500)])
    with check("their offsets are committed"):
        settled(one, 500)
    with check("a worker is killed: the other has its tasks, and no line is lost or repeated"):
        on = two.state(source)[1]
        lost, left = (one, two) if on == one.address() else (two, one)
        lost.kill()
        write(500, 800)
        running(left, [left])
        # Everything was committed, so at-least-once delivery produces no duplicates here.
        equal(arrived(800), [f"line {i}" for i in range(800)])
        settled(left, 800)
    with check("the last one is killed and a new one started: connectors, configs and offsets are as they were"):
        left.kill()
        write(800, 1000)
        workers.append(Worker(stage, 3))
        wait_until("the third serves", workers[2].serves)
        running(workers[2], workers[2:])
        equal(arrived(1000), [f"line {i}" for i in range(1000)])
    with check("stop, reset of offsets, resume: the sink reads all again"):
        last = workers[2]
        settled(last, 1000)
        last.request(f"/connectors/{sink}/stop", "PUT")
        wait_until("it is stopped", lambda: (last.call_api(f"/connectors/{sink}/status") or {}).get("tasks") == [])
        last.request(f"/connectors/{sink}/offsets", "DELETE")
        (stage.directory / "out").unlink()
        last.request(f"/connectors/{sink}/resume", "PUT")
        equal(arrived(1000), [f"line {i}" for i in range(1000)])
    with check("delete the connectors; the worker ends"):
        for connector in (source, sink):
            last.delete(connector)
        wait_until("they are gone", lambda: last.call_api("/connectors") == [])
        last.process.terminate()
        last.process.wait(WAIT)
checks.finish()
