# The project's task runner. `just` lists the recipes; docs/internals/testing.md explains the suites.

set positional-arguments

tools := "PYTHONPATH=" + quote(justfile_directory() / "tests/python") + " python3 -B -m leat_tools"
target := env("CARGO_TARGET_DIR", justfile_directory() / "target")
# Tests take this binary, and benchmarks that of the release profile.
with_leat := "LEAT_BIN=" + quote(env("LEAT_BIN", target / "checked/leat"))
test_tools := with_leat + " LEAT_MEMBER=" + quote(env("LEAT_MEMBER", target / "debug/examples/group_member")) + " " + tools

_list:
    @just --list --unsorted

_release:
    cargo build --release

_checked:
    [ -n "${LEAT_BIN:-}" ] || cargo build --profile checked

_member: _checked
    cargo build -p leat -p leat-client --example group_member

# Before a commit: format, clippy, cargo-deny, and all tests with small counts
[group('check')]
check:
    cargo fmt --all --check
    cargo clippy --locked --workspace --all-targets -- -D warnings
    cargo deny --locked check bans licenses sources
    cargo test --locked --workspace

# The full tier: every check, on the shipped binary; `just ci openapi` runs one stage
[group('check')]
ci *STAGES:
    bash .ci/run --full "$@"

# Run tests with small counts: `just test --test it fetch::`
[group('check')]
test *ARGS:
    cargo test --workspace "$@"

# Run the unit tests of one crate: `just unit planner bind::`
[group('check')]
unit CRATE *ARGS:
    shift && cargo test -p leat -p leat-{{ CRATE }} --lib "$@"

# Run tests with the counts of the full tier
[group('check')]
test-full *ARGS:
    LEAT_TEST_FULL=1 cargo test --workspace "$@"

# Build the API documentation, with warnings as errors
[group('check')]
doc:
    RUSTDOCFLAGS="-D warnings" cargo doc --locked --workspace --no-deps

# Rewrite the generated pages and the command output in the documentation
[group('check')]
write-docs:
    LEAT_WRITE_DOCS=1 cargo test --workspace --lib --test messages --test it -- --include-ignored docs_ document:: pages::

# Test the HTTP API against its OpenAPI document; `just openapi --seed 2 --examples 500` runs longer
[group('check')]
openapi *ARGS: _checked
    {{ test_tools }} openapi "$@"

# Lint the web console, and test it in headless Chromium; `just console topics` runs one file
[group('check')]
console *ARGS: _checked
    {{ test_tools }} console "$@"

# Validate the Helm chart and the Compose file, and run them in namespaces; needs root
[group('check')]
deployment *ARGS: _checked
    {{ test_tools }} deployment "$@"

# Check the public crates against the APIs of all releases
[group('check')]
semver:
    {{ tools }} semver

# Run the model tests with many more cases
[group('long tests')]
model CASES="20000":
    LEAT_TEST_TIMEOUT=0 PROPTEST_RNG_SEED="${PROPTEST_RNG_SEED:-$(date +%s)}" PROPTEST_CASES={{ CASES }} \
        cargo test --release --workspace model

# Trace one simulation seed (`just sim 42`), or search for a failing one (`just sim --for 10m`)
[group('long tests')]
sim *ARGS:
    {{ tools }} sim "$@"

# Kill one node COUNT times, one of three COUNT/10 times, and cut the power COUNT/100 times
[group('long tests')]
kills COUNT="10000" *ARGS="kills::": _checked
    {{ with_leat }} LEAT_TEST_FULL=1 LEAT_TEST_KILLS={{ COUNT }} \
        LEAT_TEST_TIMEOUT=0 cargo test --workspace --test it {{ ARGS }} -- --include-ignored --nocapture --test-threads 1

# Run COUNT random operator sequences on real brokers; `just operator 1 SEED` repeats one
[group('long tests')]
operator COUNT="200" SEED=`date +%s` JOBS="6": _checked
    {{ with_leat }} LEAT_TEST_FULL=1 LEAT_TEST_OPERATOR_SEED={{ SEED }} \
        LEAT_TEST_OPERATOR_SEQUENCES={{ COUNT }} LEAT_TEST_OPERATOR_JOBS={{ JOBS }} \
        LEAT_TEST_TIMEOUT=0 cargo test --workspace --test it operator::random:: -- --nocapture

# Soak-test ten consumer groups while members and the broker are killed
[group('long tests')]
soak MINUTES="30" *ARGS: _member
    {{ test_tools }} soak "$@"

# Run all features on five secured brokers for two hours, with an upgrade and faults
[group('long tests')]
endurance *ARGS: _checked
    {{ test_tools }} endurance "$@"

# Restore 50 GB from the object store after the loss of every disk, and compare every record
[group('long tests')]
tiering *ARGS: _checked
    {{ test_tools }} tiering "$@"

# Run one fuzz target (needs a nightly toolchain and cargo-fuzz)
[group('long tests')]
fuzz TARGET SECONDS="60":
    cd protocol && cargo +nightly fuzz run {{ TARGET }} -- -max_total_time={{ SECONDS }}

# Test the storage crate, which has all `unsafe` blocks, under AddressSanitizer (needs a nightly toolchain)
[group('long tests')]
sanitize:
    RUSTFLAGS=-Zsanitizer=address cargo +nightly test -p leat-storage --lib --target "$(rustc --print host-tuple)"

# Run third-party clients against an optimized build; `just compat java` runs one
[group('compatibility')]
compat *ARGS: _member
    {{ test_tools }} compat "$@"

# Run third-party schema registry clients; `just registry python` runs one
[group('compatibility')]
registry *ARGS: _checked
    {{ test_tools }} registry "$@"

# Compare ACL decisions with Apache Kafka's, over SETS random sets of ACLs
[group('compatibility')]
acls SETS="10000":
    {{ tools }} acls "$@"

# Compare groups and transactions with Apache Kafka's, over SEQUENCES random sequences of requests
[group('compatibility')]
differential SEQUENCES="2000" *ARGS: _checked
    cargo build -p leat -p leat-differential
    {{ test_tools }} differential --driver {{ quote(target / "debug/leat-differential") }} --sequences {{ SEQUENCES }} {{ ARGS }}

# Run the code of docs/guides/python.md
[group('compatibility')]
python-page: _checked
    {{ test_tools }} python-page

# Compare random SQL with DuckDB; `just batch --cases 10000` runs longer
[group('compatibility')]
batch *ARGS: _checked
    {{ test_tools }} batch "$@"

# Compare batch queries over loaded files with DuckDB
[group('compatibility')]
queries *ARGS: _checked
    {{ test_tools }} queries "$@"

# Run the same tests of psql and seven drivers on Leat and PostgreSQL; `--clients` and `--servers` select some
[group('compatibility')]
postgres-clients *ARGS: _checked
    {{ test_tools }} postgres-clients "$@"

# Compare random expressions with PostgreSQL 15; `just postgresql --verbose` lists what only one accepts
[group('compatibility')]
postgresql *ARGS:
    cargo test --workspace --no-run --quiet
    {{ tools }} postgresql "$@"

# Compare SQL over random chains of compatible schemas with the formats' reference decoders
[group('compatibility')]
evolution *ARGS: _checked
    {{ test_tools }} evolution "$@"

# Send random typed rows from Parquet through each registry format, and back
[group('compatibility')]
round-trip *ARGS: _checked
    {{ test_tools }} round-trip "$@"

# Compare tables over the topics of Debezium's connector with their PostgreSQL database
[group('compatibility')]
debezium *ARGS: _checked
    {{ test_tools }} debezium "$@"

# Test the connectors with PostgreSQL and RabbitMQ; `just connectors faults` runs the tests with that word
[group('compatibility')]
connectors *ARGS: _checked
    {{ test_tools }} connectors "$@"

# Test the Iceberg sink with real stores, a catalog and three readers
[group('compatibility')]
iceberg *ARGS: _checked
    {{ test_tools }} iceberg "$@"

# Compare random query graphs with DuckDB, in memory; `just graphs --seed 7 --shrink` reduces a failure
[group('compatibility')]
graphs *ARGS:
    {{ tools }} graphs "$@"

# The same on three brokers that are killed, restarted and paused; `just graphs-faults --cases 1000` runs longer
[group('compatibility')]
graphs-faults *ARGS: _checked
    {{ test_tools }} graphs --brokers 3 --faults 5 --small-state "$@"

# Compare random MATCH_RECOGNIZE queries with a backtracking matcher, in memory; with `--flink`, with Flink SQL
[group('compatibility')]
patterns *ARGS:
    {{ tools }} patterns "$@"

# The same on five brokers that are killed, restarted and paused
[group('compatibility')]
patterns-faults *ARGS: _checked
    {{ test_tools }} patterns --brokers 5 --faults 5 --small-state "$@"

# Ordinary and careless SQL on five brokers of 256 MiB, with faults; `just isolation --runs 200` runs longer
[group('compatibility')]
isolation *ARGS: _checked
    {{ test_tools }} isolation "$@"

# Compare windows with Flink SQL and Kafka Streams; `just sql-peers --seeds 10` runs longer
[group('compatibility')]
sql-peers *ARGS: _checked
    {{ test_tools }} engines "$@"

# Evaluate the SQL expression cases with Flink SQL; `just sql-flink json.table` runs one file
[group('compatibility')]
sql-flink *ARGS:
    {{ tools }} expressions "$@"

# Upgrade three brokers of a release (a commit or a binary) under load, roll back, and upgrade again
[group('compatibility')]
upgrade RELEASE="b78a4722":
    {{ tools }} release upgrade "$@"

# Archive the data directories of a release: `just keep v1.0 [path/to/leat]`
[group('compatibility')]
keep NAME *RELEASE:
    {{ tools }} release keep "$@"

# Run the Criterion benchmarks of the hot paths
[group('benchmarks')]
bench *ARGS:
    cargo bench -p leat-bench "$@"

# Measure and write the tables and the chart of bench/README.md, and the headline of README.md
[group('benchmarks')]
bench-page *ARGS: _release
    {{ tools }} bench-page "$@"

# Compare the results of Nexmark's queries with Flink SQL's; `just bench-nexmark check q5` runs one
[group('benchmarks')]
bench-nexmark *ARGS="check": _release
    {{ tools }} bench-nexmark "$@"

# The same for three MATCH_RECOGNIZE queries
[group('benchmarks')]
bench-patterns *ARGS="check": _release
    {{ tools }} bench-patterns "$@"

# Run a subcommand of the Python tooling without building first; `just tool` lists them
tool *ARGS:
    @{{ tools }} "$@"

# Build a Debian package; `just deb --binary path/to/leat` packages an existing binary
deb *ARGS:
    packaging/deb "$@"

# Build the Debian package and the tarball of a release into target/release-files
release-files *ARGS:
    packaging/release "$@"

# Build the manual as a searchable site into target/site; needs mdBook
site *ARGS:
    @{{ tools }} site "$@"

# Run the demo
demo:
    cargo run -- demo
