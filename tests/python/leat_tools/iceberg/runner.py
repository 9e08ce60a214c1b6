"""Runs this package's tests with the connectors' runner."""

import os
import sys

from ..connectors.runner import main
from ..tiering.minio import REGION
from .rig import Rig, SharedServers

if __name__ == "__main__":
    # No broker or reader may find the user's cloud credentials, or look for those of the machine.
    for variable in [name for name in os.environ if name.startswith(("AWS_", "PYICEBERG_"))]:
        del os.environ[variable]
    os.environ |= {"AWS_EC2_METADATA_DISABLED": "true", "AWS_REGION": REGION, "AWS_DEFAULT_REGION": REGION}
    sys.exit(main("iceberg", Rig, SharedServers()))
