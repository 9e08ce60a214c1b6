"""Tests of the Iceberg sink with real readers, stores and a catalog. rig.py has what a test is given.

A test with `_smoke` in its name needs only a directory, pyiceberg and DuckDB."""
