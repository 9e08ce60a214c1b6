"""Programs from conda-forge."""

import os
import shutil
from functools import cache
from pathlib import Path

from .cache import Unavailable, run_quietly, stamped, user_cache


@cache
def install(package: str, version: str) -> Path:
    """Returns the directory of the programs. For root it is outside the home directory, which `nobody` cannot read."""
    prefix = (Path("/var/cache/leat-servers") if os.geteuid() == 0 else user_cache("LEAT_SERVERS_CACHE", "leat-servers")) / f"{package}-{version}"
    with stamped(prefix, version) as is_stale:
        if is_stale:
            if not shutil.which("micromamba"):
                raise Unavailable("needs micromamba on PATH, to install the servers from conda-forge")
            # An interrupted installation leaves a directory that micromamba refuses.
            shutil.rmtree(prefix, ignore_errors=True)
            run_quietly("micromamba", "create", "-y", "-p", prefix, "--override-channels", "-c", "conda-forge", f"{package}={version}")
    return prefix / "bin"
