"""The seed of the randomized tests."""

import os


def choose_seed(given: int | None, default: int = 1) -> int:
    """Prints and returns the seed of the command line, or else `LEAT_TEST_SEED`, or else `default`."""
    seed = int(os.environ.get("LEAT_TEST_SEED") or default) if given is None else given
    print(f"LEAT_TEST_SEED={seed}", flush=True)
    return seed
