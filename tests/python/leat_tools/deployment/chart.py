"""Renders the Helm chart, and checks it without running a broker."""

import json
import tomllib
from pathlib import Path
from typing import Any

import kubernetes_validate
import yaml

from ..process import broker_environment
from ..workspace import ROOT, leat_binary
from .commands import expect_failure, run

Values = dict[str, Any]
Manifests = dict[tuple[str, str], Any]

CHART = ROOT / "packaging/helm/leat"
NAMESPACE = "streaming"
EXTERNAL_DOMAIN = "kafka.example"
# The oldest release that the chart accepts, and the newest that has a schema.
KUBERNETES_VERSIONS = ("1.27", "1.37")

IMAGE: Values = {"image": {"repository": "registry.example/leat"}}
PLAINTEXT: Values = IMAGE | {"peerSecret": {"secretName": "leat-peer"}}
SASL: Values = IMAGE | {
    "tls": {"secretName": "leat-tls"},
    "sasl": {"enabled": True, "bootstrapUser": {"secretName": "leat-admin"}},
    "commandConfig": {"secretName": "leat-admin"},
    "external": {"domain": EXTERNAL_DOMAIN, "sourceRanges": ["203.0.113.0/24"]},
    "metrics": {"serviceMonitor": {"enabled": True, "basicAuthSecretName": "leat-admin"}},
}
CERTIFICATES: Values = IMAGE | {
    "replicas": 1,
    "tls": {"secretName": "leat-tls", "clientAuth": "required"},
    "commandConfig": {"secretName": "leat-admin"},
    "metrics": {"open": True},
}
CUSTOMIZED: Values = PLAINTEXT | {
    "image": {"repository": "leat", "tag": "1", "pullSecrets": ["registry"]},
    "replicas": 5, "firstBrokerId": 7, "fullnameOverride": "log", "clusterDomain": "example.internal", "logFormat": "json",
    "config": {"log.retention.bytes": 5_000_000_000_000, "leat.pipeline.cpu.share": 0.5, "auto.create.topics.enable": False,
               "broker.rack": "a\\b"},
    "tls": {"secretName": "leat-tls", "clients": False}, "rack": {"podLabel": ""}, "storage": {"size": "1Ti", "className": "fast"},
    "spread": {"hosts": "ScheduleAnyway", "zones": ""}, "service": {"annotations": {"a": "b"}}, "http": {"allowedHosts": ["leat.example"]},
    "metrics": {"serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}}}, "podDisruptionBudget": {"enabled": False},
    "podAnnotations": {"a": "b"}, "podLabels": {"a": "b"}, "nodeSelector": {"disk": "ssd"}, "tolerations": [{"operator": "Exists"}],
    "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": []}},
    "external": {"domain": EXTERNAL_DOMAIN, "serviceType": "ClusterIP", "port": 443, "allowInsecure": True, "annotations": {"a": "b"}},
    "postgres": {"enabled": True},
    "brokerIds": {"8": 2_000_000}, "listener": {"port": 19093, "previous": {"protocol": "SSL"}},
    "recovery": {"broker": 7, "args": ["strays", "restore", "orders", "--partitions", 12]},
    "priorityClassName": "high", "serviceAccountName": "leat", "extraEnv": [{"name": "LEAT_LOG", "value": "warn"}],
    "extraVolumes": [{"name": "audit", "emptyDir": {}}], "extraVolumeMounts": [{"name": "audit", "mountPath": "/audit"}],
}
# Values, and a part of their error message.
INVALID: list[tuple[Values, str]] = [
    ({}, "image.repository"),
    (IMAGE, "peerSecret.secretName"),
    (IMAGE | {"tls": {"secretName": "leat-tls", "interBroker": False}}, "peerSecret.secretName"),
    (PLAINTEXT | {"replicas": 0}, "replicas"),
    (PLAINTEXT | {"fullnameOverride": "my.kafka"}, "fullnameOverride"),
    (PLAINTEXT | {"updateStrategy": "Recreate"}, "updateStrategy"),
    (PLAINTEXT | {"replicaCount": 3}, "replicaCount"),
    (PLAINTEXT | {"storage": {"size": "100"}}, "size"),
    (PLAINTEXT | {"config": {"listeners": "PLAINTEXT://:1"}}, "config sets listeners"),
    (PLAINTEXT | {"config": {"num": {"partitions": 3}}}, "num"),
    (PLAINTEXT | {"tls": {"clientAuth": "required"}}, "tls.clientAuth needs"),
    (PLAINTEXT | {"sasl": {"enabled": True}}, "sasl.bootstrapUser.secretName"),
    (PLAINTEXT | {"external": {"domain": EXTERNAL_DOMAIN}}, "external.allowInsecure"),
    (PLAINTEXT | {"recovery": {"args": ["broker", "recover"]}}, "recovery.broker"),
    (PLAINTEXT | {"brokerIds": {"1": 2}}, "two pods would be broker 2"),
    (PLAINTEXT | {"listener": {"port": 9093, "previous": {"protocol": "PLAINTEXT"}}}, "as is the new listener's"),
    (PLAINTEXT | {"listener": {"port": 9093, "previous": {"protocol": "SSL"}}}, "keep its tls.secretName"),
    (SASL | {"listener": {"previous": {"protocol": "PLAINTEXT"}}}, "port 9092 is taken"),
    (SASL | {"config": {"super.users": "User:ann"}}, "config sets super.users"),
    (SASL | {"metrics": {"serviceMonitor": {"enabled": True}}}, "cannot authenticate"),
]


def helm(values: Values, *args: object) -> str:
    return run("helm", *args, CHART, "--namespace", NAMESPACE, "--values", "-", stdin=json.dumps(values))


def render(values: Values) -> Manifests:
    """The manifests of the release `leat`, by kind and name."""
    return {(item["kind"], item["metadata"]["name"]): item for item in yaml.safe_load_all(helm(values, "template", "leat")) if item}


def validate(directory: Path) -> None:
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == version, f"Chart.yaml must have the version {version}"
    for values in (PLAINTEXT, SASL, CERTIFICATES, CUSTOMIZED):
        helm(values, "lint", "--strict")
        # Kubernetes has no schema for the ServiceMonitor, which is a custom resource.
        for manifest in (manifest for (kind, _), manifest in render(values).items() if kind != "ServiceMonitor"):
            for kubernetes in KUBERNETES_VERSIONS:
                kubernetes_validate.validate(manifest, kubernetes, strict=True)
    # `helm upgrade --reuse-values` omits the defaults that the previous chart lacked.
    assert render(PLAINTEXT | dict.fromkeys(["external", "recovery", "listener", "brokerIds", "postgres"])) == render(PLAINTEXT)
    for values, message in INVALID:
        expect_failure(lambda: render(values), message)

    file = directory / "leat.properties"
    file.write_text(render(CUSTOMIZED)["ConfigMap", "log"]["data"]["leat.properties"].replace("leat.node.id.from.hostname=true\n", ""))
    effective = run(leat_binary(), "config", "--config", file, env=broker_environment())
    for key, value in CUSTOMIZED["config"].items():
        line = next(line for line in effective.splitlines() if line.startswith(f"{key} = "))
        assert tomllib.loads(line.replace(key, "value"))["value"] == value, f"{value} became {line}"
    notes = helm(SASL, "install", "--dry-run=client", "leat").partition("NOTES:")[2]
    assert f"leat.{NAMESPACE}.svc.cluster.local:9092" in notes and "SASL_SSL" in notes, notes
    manual = helm(SASL | {"updateStrategy": "OnDelete"}, "install", "--dry-run=client", "leat").partition("NOTES:")[2]
    assert "rolling update" in notes and "rolling update" not in manual, (notes, manual)
