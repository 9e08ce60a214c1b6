"""DuckDB with Iceberg's extensions from their Python packages. It never downloads one."""

from importlib.resources import files
from typing import Any

import duckdb

SETTINGS: dict[str, Any] = {
    "autoinstall_known_extensions": False, "autoload_known_extensions": False, "allow_persistent_secrets": False, "threads": 1,
    # It would miss a version hint that changes twice within the resolution of modification times.
    "enable_external_file_cache": False,
}


def connect() -> duckdb.DuckDBPyConnection:
    connection = duckdb.connect(config=SETTINGS)
    for name in ("httpfs", "avro", "iceberg"):
        connection.execute(f"LOAD '{files(f'duckdb_extension_{name}')}/extensions/v{duckdb.__version__}/{name}.duckdb_extension'")
    connection.execute("SET TimeZone = 'UTC'")
    return connection
