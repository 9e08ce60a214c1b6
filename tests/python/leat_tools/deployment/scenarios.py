"""The procedures of docs/guides/deployment.md for Kubernetes, each under load."""

import base64
import http.client
import json
import socket
import ssl
from pathlib import Path

from ..wait import wait_until
from . import chart
from .chart import Values
from .commands import CLIENT_TIMEOUTS, Failed, expect_failure, run
from .container import Container, Mount
from .kubernetes import DOMAIN, RESOLVER, Kubernetes, zone
from .load import TOPIC, Load

# With characters that Kubernetes and the key leat.bootstrap.user could misread.
PASSWORD = "a:$(POD_NAME)-0123456789"
TRUSTSTORE = "ssl.truststore.location=/etc/leat/tls/ca.crt\n"
ADMIN = f"security.protocol=SASL_SSL\n{TRUSTSTORE}sasl.mechanism=SCRAM-SHA-512\nsasl.username=admin\nsasl.password={PASSWORD}\n"


def issue_certificate(directory: Path) -> dict[str, str]:
    """The contents of a TLS secret, with the names that the documentation requires."""
    directory.mkdir()
    request = ("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", 90)
    run(*request, "-subj", "/CN=Leat CA", "-keyout", directory / "ca.key", "-out", directory / "ca.crt")
    run(*request, "-subj", "/CN=leat", "-keyout", directory / "tls.key", "-out", directory / "tls.crt",
        "-CA", directory / "ca.crt", "-CAkey", directory / "ca.key", "-addext", "basicConstraints=CA:FALSE",
        "-addext", f"subjectAltName=DNS:leat.{DOMAIN},DNS:*.leat-headless.{DOMAIN},DNS:*.{chart.EXTERNAL_DOMAIN}")
    (directory / "tls.key").chmod(0o644)
    return {name: (directory / name).read_text() for name in ("ca.crt", "tls.crt", "tls.key")}


class Release:
    """An installed chart, and a client in another pod that connects through the client service."""

    def __init__(self, directory: Path, values: Values, client_properties: str = "") -> None:
        tls = directory / "tls"
        secrets = {
            "leat-peer": {"secret": "0123456789abcdef0123456789abcdef", "next": "fedcba9876543210fedcba9876543210"},
            "leat-tls": issue_certificate(tls),
            "leat-admin": {"username": "admin", "password": PASSWORD, "client.properties": client_properties},
        }
        (tls / "client.properties").write_text(client_properties)
        self.directory, self.values, self.cluster = directory, values, Kubernetes(directory, values, secrets)
        env = {"LEAT_BOOTSTRAP_SERVER": f"leat.{DOMAIN}:9092", "LEAT_COMMAND_CONFIG": "/etc/leat/tls/client.properties"}
        self.client = Container(directory, self.cluster.network, "client", env=env, mounts=[Mount(tls, "/etc/leat/tls")], resolver=RESOLVER)

    def leat(self, *args: object, ordinal: int | None = None) -> str:
        """Like `kubectl exec`, by default in the last pod."""
        pod = self.cluster.pods[max(self.cluster.pods) if ordinal is None else ordinal]
        return pod.container.execute("leat", *args, *CLIENT_TIMEOUTS)

    def wait_brokers(self, *ids: int) -> None:
        ordinals = {node: int(ordinal) for ordinal, node in self.values.get("brokerIds", {}).items()}
        expected = {node: zone(ordinals.get(node, node)) for node in ids}
        racks = lambda: {broker["id"]: broker["rack"] for broker in json.loads(self.leat("cluster", "describe", "--json"))["brokers"]}
        wait_until(f"the brokers are {ids}, each with its zone as its rack", lambda: racks() == expected, retry_on=Failed)

    def install(self, order: list[int]) -> None:
        """Each pod must pass its startup probe, but not be ready, before the next one exists."""
        for ordinal in order:
            assert not any(pod.is_ready for pod in self.cluster.probe())
            self.cluster.create(ordinal)
            self.cluster.wait_started()
        self.cluster.wait_ready()
        self.load = Load(self.directory, [*self.client.prefix, "leat"], self.client.env)
        self.load.wait_committed()
        assert all(sorted(partition["replicas"]) == sorted(order) for partition in self.load.partitions())
        self.wait_brokers(*order)

    def upgrade(self, **changes: object) -> list[int]:
        """Like `helm upgrade`. Returns the ordinals of the pods that were restarted."""
        self.values = self.values | changes
        self.cluster.apply(self.values)
        restarted = self.cluster.reconcile(self.assert_caught_up)
        self.load.wait_committed()
        return restarted

    def assert_caught_up(self, ordinal: int, topic: str = TOPIC) -> None:
        """Called as soon as a pod is ready, which is when Kubernetes would stop the next one."""
        described = self.leat("topic", "describe", topic, "--json", ordinal=ordinal)
        # A partition lists no in-sync replicas during an election.
        for partition in (it for it in json.loads(described)["partitions"] if it["leader"] is not None):
            assert ordinal in partition["in_sync"] or ordinal not in partition["replicas"], f"pod {ordinal} is ready, but {partition}"

    def roll(self) -> None:
        assert self.upgrade(config={"num.partitions": 2}) == [2, 1, 0]
        self.leat("topic", "create", "defaults", "--if-not-exists")
        partitions = lambda: json.loads(self.leat("topic", "describe", "defaults", "--json"))["partitions"]
        wait_until("a new topic has two partitions", lambda: len(partitions()) == 2, retry_on=Failed)

    def fill(self, topic: str) -> None:
        """Creates a topic that takes a while to copy, so that a pod that is ready too early is noticed."""
        self.leat("topic", "create", topic, "--partitions", 1, "--if-not-exists")
        run(*self.client.prefix, "leat", "produce", topic, *CLIENT_TIMEOUTS, env=self.client.env, stdin=f"{'x' * 10_000}\n" * 6000)

    def lose_volume(self, ordinal: int, topic: str = TOPIC) -> None:
        self.cluster.crash(ordinal)
        self.cluster.delete_claim(ordinal)
        self.load.wait_committed()
        self.cluster.reconcile()
        self.assert_caught_up(ordinal, topic)

    def crash_all(self) -> None:
        for ordinal in list(self.cluster.pods):
            self.cluster.crash(ordinal)
        self.cluster.reconcile()
        self.load.wait_committed()

    def decommission(self, node: int) -> None:
        self.leat("cluster", "decommission", node, "--execute", ordinal=max(set(self.cluster.pods) - {node}))
        self.cluster.wait_exited(node)
        self.cluster.delete_claim(node)

    def scale(self) -> None:
        """Removes the first, a middle and the last broker, and adds others, without a restart."""
        assert self.upgrade(replicas=4) == []
        self.decommission(0)
        assert self.upgrade(replicas=3, firstBrokerId=1) == []
        wait_until("brokers 1 to 3 have all replicas", lambda: all(sorted(it["replicas"]) == [1, 2, 3] for it in self.load.partitions()),
                   retry_on=Failed)
        assert self.upgrade(replicas=4) == []
        self.wait_brokers(1, 2, 3, 4)
        self.decommission(2)
        assert self.upgrade(brokerIds={"2": 102}) == []
        self.decommission(4)
        assert self.upgrade(replicas=3, brokerIds={"2": 102, "4": 104}) == []
        assert self.upgrade(replicas=4) == []
        self.wait_brokers(1, 102, 3, 104)

    def use_external_listener(self) -> None:
        """Every broker leads a partition, and is advertised under its external name."""
        bootstrap = ("--bootstrap-server", f"leat.{chart.EXTERNAL_DOMAIN}:9094")
        leat = lambda *args, stdin="": run(*self.client.prefix, "leat", *args, *bootstrap, *CLIENT_TIMEOUTS, env=self.client.env, stdin=stdin)
        leat("topic", "create", "outside", "--partitions", 3)
        for partition in range(3):
            leat("produce", "outside", "--partition", partition, stdin="record\n")
        described = leat("cluster", "describe", "--json")
        assert all(f"leat-{ordinal}.{chart.EXTERNAL_DOMAIN}" in described for ordinal in self.cluster.pods), described

    def scrape_by_annotations(self) -> None:
        for pod in self.cluster.pods.values():
            annotations = pod.template["metadata"]["annotations"]
            connection = http.client.HTTPConnection(pod.container.address, int(annotations["prometheus.io/port"]), timeout=60)
            assert_metrics(connection, annotations["prometheus.io/path"], {})

    def scrape_by_service_monitor(self) -> None:
        monitor = self.cluster.manifests["ServiceMonitor", "leat"]["spec"]
        (endpoint,), service = monitor["endpoints"], self.cluster.manifests["Service", "leat-headless"]
        assert monitor["selector"]["matchLabels"].items() <= service["metadata"]["labels"].items() and endpoint["scheme"] == "https"
        port = next(port["port"] for port in service["spec"]["ports"] if port["name"] == endpoint["port"])
        secret = lambda reference: self.cluster.secrets[reference["name"]][reference["key"]]
        context = ssl.create_default_context(cadata=secret(endpoint["tlsConfig"]["ca"]["secret"]))
        credentials = ":".join(secret(endpoint["basicAuth"][field]) for field in ("username", "password"))
        for pod in self.cluster.pods.values():
            connection = http.client.HTTPConnection(pod.container.address, port)
            stream = socket.create_connection((pod.container.address, port), timeout=60)
            connection.sock = context.wrap_socket(stream, server_hostname=endpoint["tlsConfig"]["serverName"])
            assert_metrics(connection, endpoint["path"], {"Authorization": f"Basic {base64.b64encode(credentials.encode()).decode()}"})


def assert_metrics(connection: http.client.HTTPConnection, path: str, headers: dict[str, str]) -> None:
    connection.request("GET", path, headers=headers)
    body = connection.getresponse().read().decode()
    connection.close()
    assert "kafka_controller_kafkacontroller_offlinepartitionscount" in body, body[:1000]


def plaintext(directory: Path) -> None:
    release = Release(directory, chart.PLAINTEXT)
    # A pod that still waits for its peers must stop cleanly too.
    release.cluster.create(1)
    release.cluster.wait_started()
    release.cluster.delete(1)
    release.install([2, 1, 0])
    release.scrape_by_annotations()
    release.fill("large")
    release.lose_volume(0, "large")
    release.leat("topic", "delete", "large", "--if-exists")
    release.scale()
    release.load.verify()


def sasl(directory: Path) -> None:
    release = Release(directory, chart.SASL, ADMIN)
    release.install([0, 2, 1])
    wait_until("nothing is exposed", lambda: release.leat("doctor"), retry_on=Failed)
    expect_failure(lambda: release.leat("topic", "list", "-X", "sasl.password=wrong"), "uthentication")
    release.scrape_by_service_monitor()
    release.use_external_listener()
    release.roll()
    release.lose_volume(1)
    release.crash_all()
    wait_until("the cluster is healthy", lambda: release.leat("cluster", "health"), retry_on=Failed)
    release.load.verify()


def migration(directory: Path) -> None:
    """No pod stops being ready while the peer secret is rotated, and TLS and SASL are enabled."""
    release = Release(directory, chart.PLAINTEXT, ADMIN)
    properties = directory / "tls/client.properties"
    properties.write_text("")
    release.install([0, 1, 2])
    for key, alternate in (("secret", "next"), ("next", "secret"), ("next", "")):
        assert release.upgrade(peerSecret={"secretName": "leat-peer", "key": key, "alternateKey": alternate}) == [2, 1, 0]
    secured = release.values | {key: chart.SASL[key] for key in ("tls", "sasl", "commandConfig")}
    release.cluster.apply(secured | {"listener": {"port": 9093, "previous": {"protocol": "PLAINTEXT"}}})
    assert release.cluster.reconcile(lambda _: release.load.wait_committed()) == [2, 1, 0]
    release.load.verify()
    expect_failure(lambda: release.leat("doctor"), "User:ANONYMOUS")

    release.leat("topic", "delete", TOPIC)
    properties.write_text(ADMIN)
    release.load = Load(directory, [*release.client.prefix, "leat"], {**release.client.env, "LEAT_BOOTSTRAP_SERVER": f"leat.{DOMAIN}:9093"})
    assert release.upgrade(**secured, listener={"port": 9093}) == [2, 1, 0]
    wait_until("nothing is exposed", lambda: release.leat("doctor"), retry_on=Failed)
    release.load.verify()


def recovery(directory: Path) -> None:
    """Two of three volumes are lost for good."""
    release = Release(directory, chart.PLAINTEXT)
    release.install([0, 1, 2])
    release.load.verify()
    ends = lambda: [partition["latest"] for partition in release.load.partitions()]
    before = ends()
    for ordinal in (0, 2, 1):
        release.cluster.crash(ordinal)
    manifests = chart.render(chart.PLAINTEXT | {"recovery": {"broker": 1, "args": ["broker", "recover", "--restored"]}})
    release.cluster.run_pod(manifests["Pod", "leat-recovery"])
    for ordinal in (0, 2):
        release.cluster.delete_claim(ordinal)
    release.cluster.reconcile()
    release.wait_brokers(0, 1, 2)
    wait_until("the records are back", lambda: ends() == before, retry_on=Failed)


def certificates(directory: Path) -> None:
    """A single broker whose clients authenticate by certificate, and which grows to three."""
    keystore = "ssl.certificate.location=/etc/leat/tls/tls.crt\nssl.key.location=/etc/leat/tls/tls.key\n"
    release = Release(directory, chart.CERTIFICATES, f"security.protocol=SSL\n{TRUSTSTORE}{keystore}")
    release.install([0])
    anonymous = ("--command-config", "/dev/null", "-X", "security.protocol=SSL", "-X", TRUSTSTORE.strip())
    expect_failure(lambda: release.leat("topic", "list", *anonymous), "certificate")
    release.scrape_by_annotations()
    # The default replication factor changes, which restarts the first broker.
    assert release.upgrade(replicas=3) == [0]
    release.wait_brokers(0, 1, 2)
    release.load.verify()
