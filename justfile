# One command for each habit. `just` alone lists them.

_list:
    @just --list --unsorted

# What every change must pass before it is looked at
check:
    cargo fmt --all --check
    cargo clippy --workspace --all-targets -- -D warnings

# All tests, those in documents too
test *ARGS:
    cargo test --workspace {{ARGS}}

# The seeded model tests with many more cases than `test` runs
model CASES="20000":
    PROPTEST_CASES={{CASES}} cargo test --release --workspace model

# A simulated cluster: `just sim 42` shows what happens with seed 42, `just sim --for 10m` hunts (docs/testing.md)
sim *ARGS:
    tests/sim {{ARGS}}

# What a release stores, for later ones to open: `just keep v1.0` builds it from the history, `just keep v1.0 path/to/leat` takes a binary
keep NAME *RELEASE:
    tests/release keep {{NAME}} {{RELEASE}}

# Three brokers of an earlier release (a commit, or the path of a binary) upgraded under load, taken back, and upgraded again
upgrade RELEASE="b81221a":
    tests/release upgrade {{RELEASE}}

# One fuzz target for a while (needs a nightly toolchain and cargo-fuzz)
fuzz TARGET SECONDS="60":
    cd protocol && cargo +nightly fuzz run {{TARGET}} -- -max_total_time={{SECONDS}}

# The storage crate, which has all `unsafe` code, under AddressSanitizer (needs a nightly toolchain)
sanitize:
    RUSTFLAGS=-Zsanitizer=address cargo +nightly test -p leat-storage --lib --target "$(rustc --print host-tuple)"

# Criterion benches of the hot paths
bench *ARGS:
    cargo bench -p leat-bench {{ARGS}}

# Leat and Apache Kafka side by side; writes the table of bench/README.md
bench-peers *ARGS:
    bench/peers/run {{ARGS}}

# Groups, sessions and compaction: what they cost Leat and Apache Kafka; a line for each figure
bench-groups *ARGS:
    cargo build --release -p leat -p leat-bench --bin leat --bin groups
    bench/groups.py {{ARGS}}

# Windows in a broker, beside Kafka Streams and Flink SQL; prints a table
bench-sql *ARGS:
    cargo build --release -p leat -p leat-bench --bin leat --bin windows
    bench/peers/sql {{ARGS}}

# Pipelines while they serve: latency of a result, a produce beside them, state, kill -9
bench-sql-live *ARGS:
    cargo build --release -p leat -p leat-bench --bin leat --bin windows
    bench/peers/sql-live {{ARGS}}

# Ten groups of five clients, members and broker killed, for so many minutes
soak MINUTES="30":
    cargo build --release -p leat -p leat-client --bin leat --example group_member
    tests/compat/soak {{MINUTES}}

# Kills under a thousand records in flight: so many of one node, a tenth of that of one in three, and a hundredth power cuts of all three
kills COUNT="10000" *ARGS="kills::":
    cargo build --release -p leat
    LEAT_BIN="${CARGO_TARGET_DIR:-$PWD/target}/release/leat" LEAT_TEST_KILLS={{COUNT}} \
        cargo test --workspace --test it {{ARGS}} -- --nocapture --test-threads 1

# Random operator actions on real brokers: so many sequences, from a random seed on. `just operator 1 SEED` repeats one
operator COUNT="200" SEED="" JOBS="6":
    cargo build --release -p leat
    seed="{{SEED}}"; LEAT_BIN="${CARGO_TARGET_DIR:-$PWD/target}/release/leat" LEAT_TEST_OPERATOR_SEED="${seed:-$(date +%s)}" \
        LEAT_TEST_OPERATOR_SEQUENCES={{COUNT}} LEAT_TEST_OPERATOR_JOBS={{JOBS}} \
        cargo test --workspace --test it operator::random::no_sequence -- --nocapture

# Clients written elsewhere, against a release build; `just compat java` runs one of them
compat *CLIENTS:
    cargo build --release -p leat -p leat-client --bin leat --example group_member
    tests/compat/run {{CLIENTS}}

# Random SQL against DuckDB; `just batch --cases 10000` for longer, `tests/batch/run --memory` without a broker
batch *ARGS:
    cargo build --release -p leat
    tests/batch/run {{ARGS}}

# Windows against Flink SQL and Kafka Streams, which read from the same broker; `just sql-peers --seeds 10` for more
sql-peers *ARGS:
    cargo build --release -p leat
    tests/engines/run {{ARGS}}

# The expressions of the SQL cases by Flink SQL itself, some minutes; `just sql-flink json.table` for one file
sql-flink *ARGS:
    tests/engines/expressions {{ARGS}}

# Everything that CI runs
ci:
    bash .ci/run

# A Debian package; `just deb --binary path/to/leat` takes a binary
deb *ARGS:
    packaging/deb {{ARGS}}

# See it work, in seconds
demo:
    cargo run --release -- demo

# The API documentation, with broken links as errors
doc:
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps
