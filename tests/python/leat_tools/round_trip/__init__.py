"""Sends random typed rows from Parquet through topics and pipelines, and back to Parquet."""
