"""The benchmarks of bench/README.md. docs/guides/benchmarking.md explains how to run them.

    runner, worker                      run sections, and save each in bench/results
    section, sections/                  what a section receives and records, and one module for each
    page/                               renders the saved rounds
    nexmark/                            runs Nexmark's queries in Leat and Flink SQL, and compares their results
    kafka, leat_peer, clusters          the brokers
    rdkafka, wire                       the clients other than `leat bench`
    machine, disk, page_cache, steal    control and measure noise
"""
