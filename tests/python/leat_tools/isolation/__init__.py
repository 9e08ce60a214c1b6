"""Random SQL statements and operator actions on five small brokers, beside a checked producer and consumer.

statements   what is run, and DuckDB's equivalent
sources      the input records
clients      the Kafka clients
brokers      the cluster, its memory limit, and SQL over HTTP
scenario     one run, and its checks
events       what happens during a run
"""
