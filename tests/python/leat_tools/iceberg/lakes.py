"""The three places for tables: what the brokers need to write there, and how each reader opens a table."""

import os
from abc import ABC, abstractmethod
from collections.abc import Mapping
from pathlib import Path

import pyarrow.fs
from duckdb import DuckDBPyConnection
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.exceptions import NoSuchNamespaceError, NoSuchTableError
from pyiceberg.table import StaticTable, Table

from ..tiering.minio import BUCKET, KEY, REGION, SECRET
from .servers import WAREHOUSE, SeaweedFs
from .spark import Spark


def store_options(port: int) -> dict[str, str]:
    return {"s3.endpoint": f"http://127.0.0.1:{port}", "s3.region": REGION, "s3.access-key-id": KEY, "s3.secret-access-key": SECRET}


def _create_secret(duck: DuckDBPyConnection, bucket: str, port: int) -> None:
    duck.execute(f"""
        CREATE SECRET IF NOT EXISTS {bucket} (TYPE s3, KEY_ID '{KEY}', SECRET '{SECRET}', REGION '{REGION}',
        ENDPOINT '127.0.0.1:{port}', URL_STYLE 'path', USE_SSL false, SCOPE 's3://{bucket}')""")


def _create_catalog(spark: Spark, name: str, options: Mapping[str, str]) -> None:
    prefix = f"spark.sql.catalog.{name}"
    spark.configure({prefix: "org.apache.iceberg.spark.SparkCatalog", f"{prefix}.cache-enabled": "false"})
    spark.configure({f"{prefix}.{key}": value for key, value in options.items()})


class Lake(ABC):
    """`settings` are those of the brokers, and `options` those of a sink."""

    def __init__(self, namespace: str, settings: Mapping[str, object], options: Mapping[str, str]) -> None:
        self.namespace, self.settings, self.options = namespace, dict(settings), {"catalog-database": namespace, **options}

    @abstractmethod
    def load(self, name: str) -> Table | None:
        """The table in pyiceberg, if it exists."""

    @abstractmethod
    def in_duckdb(self, duck: DuckDBPyConnection, name: str) -> str:
        """What follows FROM."""

    @abstractmethod
    def in_spark(self, spark: Spark, name: str) -> str:
        """The name in a catalog, through which Spark can also write."""

    def open_in_spark(self, spark: Spark, name: str) -> str:
        """What follows FROM."""
        return self.in_spark(spark, name)

    @abstractmethod
    def files(self, name: str) -> set[str]:
        """All files below the table's location, relative to it."""


class Location(Lake):
    """Without a catalog, readers open a table by its location."""

    def __init__(self, namespace: str, url: str, settings: Mapping[str, object], properties: Mapping[str, str]) -> None:
        super().__init__(namespace, {"leat.iceberg.url": url, **settings}, {})
        self.url, self._properties = url, dict(properties)

    def location(self, name: str) -> str:
        return f"{self.url}/{self.namespace}/{name}"

    def load(self, name: str) -> Table | None:
        return StaticTable.from_metadata(self.location(name), self._properties) if "metadata/version-hint.text" in self.files(name) else None

    def in_duckdb(self, duck: DuckDBPyConnection, name: str) -> str:
        return f"iceberg_scan('{self.location(name)}')"

    def in_spark(self, spark: Spark, name: str) -> str:
        catalog = f"{type(self).__name__.lower()}_{self.namespace}"
        _create_catalog(spark, catalog, {"type": "hadoop", "warehouse": self.url})
        return f"{catalog}.{self.namespace}.{name}"

    def open_in_spark(self, spark: Spark, name: str) -> str:
        spark.open(name, self.location(name))
        return name


class Directory(Location):
    def __init__(self, namespace: str, path: Path) -> None:
        path.mkdir()
        super().__init__(namespace, str(path), {}, {})

    def files(self, name: str) -> set[str]:
        root = self.location(name)
        return {os.path.relpath(f"{directory}/{file}", root) for directory, _, files in os.walk(root) for file in files}


def _objects(port: int, path: str) -> set[str]:
    store = pyarrow.fs.S3FileSystem(access_key=KEY, secret_key=SECRET, region=REGION, endpoint_override=f"http://127.0.0.1:{port}")
    return {info.path.removeprefix(f"{path}/") for info in store.get_file_info(pyarrow.fs.FileSelector(path, True, True)) if info.is_file}


class Bucket(Location):
    """In MinIO. The brokers reach it at `broker_port`, which can be that of a proxy."""

    def __init__(self, namespace: str, port: int, broker_port: int) -> None:
        self.port = port
        settings = {
            "leat.iceberg.endpoint": f"http://127.0.0.1:{broker_port}", "leat.iceberg.region": REGION,
            "leat.iceberg.options": f"aws_access_key_id={KEY},aws_secret_access_key={SECRET}",
        }
        super().__init__(namespace, f"s3://{BUCKET}/lake", settings, store_options(port))

    def in_duckdb(self, duck: DuckDBPyConnection, name: str) -> str:
        _create_secret(duck, BUCKET, self.port)
        return super().in_duckdb(duck, name)

    def files(self, name: str) -> set[str]:
        return _objects(self.port, self.location(name).removeprefix("s3://"))


class Catalog(Lake):
    """In SeaweedFS. The brokers reach the catalog at `broker_port`, which can be that of a proxy."""

    def __init__(self, namespace: str, server: SeaweedFs, broker_port: int) -> None:
        self.port, self.uri = server.store_port, f"http://127.0.0.1:{server.catalog_port}"
        super().__init__(namespace, {}, {"catalog-type": "rest", "uri": f"http://127.0.0.1:{broker_port}", **store_options(self.port)})
        self.client = RestCatalog("rest", uri=self.uri, **store_options(self.port))

    def load(self, name: str) -> Table | None:
        try:
            return self.client.load_table((self.namespace, name))
        except (NoSuchNamespaceError, NoSuchTableError):
            return None

    def in_duckdb(self, duck: DuckDBPyConnection, name: str) -> str:
        _create_secret(duck, WAREHOUSE, self.port)
        options = f"TYPE iceberg, ENDPOINT '{self.uri}', AUTHORIZATION_TYPE 'none', ACCESS_DELEGATION_MODE 'none'"
        duck.execute(f"DETACH DATABASE IF EXISTS rest; ATTACH '{WAREHOUSE}' AS rest ({options})")
        return f"rest.{self.namespace}.{name}"

    def in_spark(self, spark: Spark, name: str) -> str:
        store = {"io-impl": "org.apache.iceberg.aws.s3.S3FileIO", "s3.path-style-access": "true", **store_options(self.port)}
        _create_catalog(spark, "rest", {"type": "rest", "uri": self.uri, **store})
        return f"rest.{self.namespace}.{name}"

    def files(self, name: str) -> set[str]:
        return _objects(self.port, f"{WAREHOUSE}/{self.namespace}/{name}")
