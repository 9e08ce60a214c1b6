"""Compares the batch queries of tests/batch/queries.sql over loaded files with DuckDB on the same files."""
