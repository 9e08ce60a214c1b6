"""Prints one line per check and a total, and exits with a non-zero status on any failure."""

import argparse
import os
import random
import sys
import time
from contextlib import contextmanager

from sample import KILLS


class Checks:
    def __init__(self, client, **more):
        """`more` holds additional argparse arguments."""
        self.passed = self.failed = 0
        parser = argparse.ArgumentParser(description=f"What {client} must be able to do with a Kafka broker.")
        parser.add_argument("--bootstrap", default=os.environ.get("BOOTSTRAP", "127.0.0.1:9092"), metavar="HOST:PORT")
        parser.add_argument("--tool", default=client, metavar="PATH", help="the program to run, where the client is a program")
        for name, settings in more.items():
            parser.add_argument(name, **settings)
        self.args = args = parser.parse_args()
        self.bootstrap, self.tool = args.bootstrap, args.tool
        self.topic = f"compat-{client}-{random.randrange(16**8):08x}"

    @contextmanager
    def check(self, name):
        """Runs the block as one check. Any exception fails it, and later checks still run."""
        try:
            yield
        except Exception as error:  # a client's own exceptions share no base class
            self.failed += 1
            reason = f"{type(error).__name__}: {error}".replace("\n", " ")
            print(f"FAIL {name}: {reason:.400}", flush=True)
        else:
            self.passed += 1
            print(f"ok   {name}", flush=True)

    def finish(self):
        print(f"{self.passed} passed, {self.failed} failed", flush=True)
        # Some clients keep a thread that outlives a failed close.
        sys.stdout.flush()
        os._exit(1 if self.failed else 0)


class RetryingClient:
    """Wraps a client to retry calls after a lost broker or a leader change, which many clients
    leave to the application. The client is recreated first, because some keep using their cached
    broker."""

    def __init__(self, make, is_transient, await_result=lambda given: given):
        """`is_transient` returns whether an exception is transient. `await_result` awaits a call's result."""
        self.make, self.is_transient, self.await_result, self.client = make, is_transient, await_result, None

    def __getattr__(self, name):
        def call(*words, **named):
            for left in reversed(range(20)):
                try:
                    self.client = self.client or self.make()
                    return self.await_result(getattr(self.client, name)(*words, **named))
                except Exception as error:
                    if left == 0 or not (KILLS and self.is_transient(error)):
                        raise
                self.client = None
                time.sleep(0.2)
        return call


def one_of(*errors):
    return lambda error: isinstance(error, errors)


@contextmanager
def change(is_applied):
    """Wraps a change whose response a killed broker may lose. The retry is then rejected, which
    `is_applied` recognizes from the exception."""
    try:
        yield
    except Exception as error:
        if not (KILLS and is_applied(error)):
            raise


def equal(got, expected, what="the result"):
    assert got == expected, f"{what} is {got!r}, not {expected!r}"
