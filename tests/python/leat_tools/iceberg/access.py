"""Authentication, the allow list, and stores that are down."""

import base64
import json
import os
from unittest.mock import patch

from ..leat import Leat
from ..ports import free_address
from ..tiering.minio import CREDENTIALS, SECRET
from ..wait import wait_until
from .catalog_proxy import Authority
from .lakes import store_options
from .rig import Rig
from .sink import Sink, Workload, append, declare, workloads

CLIENT_SECRET = "s3cr3t+&=:9d41"
CREDENTIAL = {"credential": f"leat:{CLIENT_SECRET}"}


def test_the_prefix_is_used_and_tokens_are_renewed(rig: Rig) -> None:
    proxy = rig.catalog_proxy()
    proxy.prefix, proxy.authority = "tenants/main", (authority := Authority("leat", CLIENT_SECRET))
    leat = rig.writers(lake := rig.in_catalog(proxy.port))
    sink = Workload(rig, leat, lake, "keyed", CREDENTIAL | {"warehouse": "main"})
    sink.advance()
    issued = len(authority.tokens)
    sink.advance(2)
    assert len(authority.tokens) == issued, "a valid token was not reused"

    authority.lifetime_s = 1
    authority.valid.clear()
    sink.advance()
    # The proxy still accepts this token, so only its lifetime is a reason for another.
    issued = len(authority.tokens)

    def is_renewed() -> bool:
        sink.advance()
        return len(authority.tokens) > issued

    wait_until("the token is renewed", is_renewed)
    sink.finish()
    assert authority.scopes == {"catalog"}
    assert ("GET", "/v1/config?warehouse=main", 200) in proxy.requests
    assert not [request for request in proxy.requests if request[2] == 400]


def test_a_connection_has_a_separate_token_server_and_the_catalog_provides_the_store(rig: Rig) -> None:
    proxy, server = rig.catalog_proxy(), rig.catalog_proxy()
    proxy.authority = server.authority = authority = Authority("leat", CLIENT_SECRET)
    leat = rig.writers(lake := rig.in_catalog(proxy.port))
    proxy.table_config = store_options(lake.port)
    leat.sql(f"""
        CREATE CONNECTION lakehouse WITH ('catalog-type'='rest', 'uri'='{lake.options["uri"]}', 'credential'='leat:{CLIENT_SECRET}',
        'scope'='tables', 'oauth2-server-uri'='http://127.0.0.1:{server.port}/oauth/tokens');
        CREATE TABLE lake (id INT) USING CONNECTION lakehouse WITH ('connector'='iceberg', 'catalog-database'='{lake.namespace}');
        INSERT INTO lake VALUES (1)""")
    Sink(rig, leat, lake, "lake").verify([(1,)])
    assert authority.scopes == {"tables"}
    assert server.requests and not any("oauth" in target for _, target, _ in proxy.requests)


def test_secrets_are_neither_logged_nor_shown(rig: Rig) -> None:
    proxy = rig.catalog_proxy()
    proxy.authority = authority = Authority("leat", CLIENT_SECRET, valid={"static-71c0de"})
    with patch.dict(os.environ, LEAT_LOG="debug"):
        leat = rig.writers(lake := rig.in_catalog(proxy.port))
    sinks = [Workload(rig, leat, lake, "keyed", CREDENTIAL), Workload(rig, leat, lake, "keyless", {"token": "static-71c0de"})]
    for sink in sinks:
        sink.advance()
    wrong = Sink(rig, leat, lake, "wrong", {"credential": "leat:wrong-38af02"})
    shown: list[object] = [leat.error(f"CREATE TABLE wrong (id INT) {wrong.with_clause}")]

    authority.client_secret = "rotated-6e02b9"
    authority.valid.clear()
    for sink in sinks:
        sink.change()
        shown.append(wait_until("the sink has an error", lambda: leat.connectors()[sink.name]["error"]))
        shown += [leat.sql(f"SHOW CREATE TABLE {sink.name}; DESCRIBE {sink.name} EXTENDED; SHOW CONNECTORS"), leat.notices]
    authority.valid.add("static-f4a913")
    leat.sql("""
        ALTER TABLE keyed SET ('credential'='leat:rotated-6e02b9'); RESUME keyed;
        ALTER TABLE keyless SET ('token'='static-f4a913'); RESUME keyless""")
    for sink in sinks:
        sink.finish()
    shown += [leat.connectors(), *(sink.table.metadata.model_dump_json() for sink in sinks), *rig.logs().values()]
    for secret in ("s3cr3t", "wrong-38af02", "rotated-6e02b9", "static-71c0de", "static-f4a913", SECRET, *authority.tokens):
        assert not [text for text in map(json.dumps, shown) if secret in text], secret


def test_the_allow_list_covers_the_catalog_its_token_server_and_its_store(rig: Rig) -> None:
    catalog, token_server, unlisted = rig.catalog_proxy(), rig.catalog_proxy(), rig.proxy(rig.shared.seaweedfs.store_port)
    lake = rig.in_catalog(catalog.port)
    leat = rig.writers(lake, settings={"leat.connector.allowed.hosts": f"127.0.0.1:{catalog.port},127.0.0.1:{lake.port}"})
    declare(leat, "input", "id INT")

    def check_refusal(name: str, options: dict[str, str]) -> None:
        error = leat.error(f"CREATE TABLE {name} FROM input {Sink(rig, leat, lake, name, options).with_clause}")
        assert "leat.connector.allowed.hosts" in error, error

    check_refusal("a", {"uri": f"http://127.0.0.1:{token_server.port}"})
    check_refusal("b", CREDENTIAL | {"oauth2-server-uri": f"http://127.0.0.1:{token_server.port}/oauth/tokens"})
    check_refusal("c", store_options(unlisted.port))
    Workload(rig, leat, lake, "keyed").finish()

    catalog.table_config = store_options(unlisted.port)
    lake.options = {key: value for key, value in lake.options.items() if not key.startswith("s3.")}
    # This store is known only once the table exists.
    append(leat, "input", [{"id": 1}])
    sink = Sink(rig, leat, lake, "d")
    error = sink.refusal(lambda: sink.read_from("input"))
    assert "leat.connector.allowed.hosts" in error, error
    assert not token_server.requests and not unlisted.connections


def test_a_store_that_is_down_delays_only_its_sinks(rig: Rig) -> None:
    proxy = rig.proxy(rig.shared.minio_port)
    leat = rig.writers(bucket := rig.in_bucket(proxy.port))
    delayed, other = workloads(rig, leat, bucket), Workload(rig, leat, rig.in_catalog(), "keyed_other")
    leat.sql("CREATE MATERIALIZED VIEW counted AS SELECT COUNT(*) AS n FROM keyless_input")
    for is_refusing in (False, True):
        before = [sink.rows() for sink in delayed]
        if is_refusing:
            proxy.is_refusing = True
            proxy.cut()
        else:
            proxy.stall()
        for sink in delayed:
            sink.change()
        other.advance(2)
        leat.wait_rows("SELECT n FROM counted", [[len(delayed[1].model)]])
        for sink in delayed if is_refusing else ():
            leat.wait_state(sink.name, "retrying")
        assert [sink.rows() for sink in delayed] == before
        proxy.restore()
        for sink in delayed:
            sink.finish()
    assert not any(SECRET in log for log in rig.logs().values())


def test_the_brokers_variables_do_not_reach_the_store_of_a_catalog(rig: Rig) -> None:
    """Readers could not decrypt files that have the broker's key, and the store would refuse its credentials."""
    variables = {
        "AWS_ACCESS_KEY_ID": "broker", "AWS_SECRET_ACCESS_KEY": "broker", "AWS_SESSION_TOKEN": "broker",
        "AWS_SERVER_SIDE_ENCRYPTION": "sse-c", "AWS_SSE_CUSTOMER_KEY_BASE64": base64.b64encode(b"k" * 32).decode(),
    }
    lake = rig.in_catalog()
    with patch.dict(os.environ, variables):
        leat = rig.writers(lake)
    Workload(rig, leat, lake, "keyed").finish()


def test_the_brokers_credentials_are_not_used_for_another_location(rig: Rig) -> None:
    lake, store = rig.in_catalog(), rig.proxy(rig.shared.seaweedfs.store_port)
    with patch.dict(os.environ, CREDENTIALS):
        leat = rig.writers(rig.in_bucket())
    lake.options = {key: value for key, value in lake.options.items() if "access-key" not in key}
    sink = Sink(rig, leat, lake, "lake", {"s3.endpoint": f"http://127.0.0.1:{store.port}"})
    assert "s3.access-key-id" in sink.refusal(lambda: leat.sql(f"CREATE TABLE lake (id INT) {sink.with_clause}; INSERT INTO lake VALUES (1)"))
    assert not store.connections


def test_tables_must_be_apart_from_backups(rig: Rig) -> None:
    (inner := rig.directory / "store/inner").mkdir(parents=True)
    for number, (tables, backups) in enumerate([(inner, inner), (inner, inner.parent), (inner.parent, inner)]):
        settings = {"leat.iceberg.url": tables, "leat.remote.url": backups.as_uri()}
        broker = Leat(rig.directory / f"data-{number}", listen=free_address(), settings=settings)
        rig.callback(broker.stop, kill=True)
        wait_until("the broker exits", broker.process.poll)
        assert "overlaps leat.remote.url" in broker.output(), broker.output()
