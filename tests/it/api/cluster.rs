//! Brokers, health, and the history of throughput.
