"""Compares tables over the topics of Debezium with the PostgreSQL database that they come from."""
