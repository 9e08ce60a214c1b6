"""Nexmark in Leat and Flink SQL. The statements are in bench/nexmark, and the method in docs/guides/benchmarking.md."""
