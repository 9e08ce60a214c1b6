"""Benchmarks against Apache Kafka, Kafka Streams and Flink SQL. See bench/README.md and docs/benchmarking.md."""
