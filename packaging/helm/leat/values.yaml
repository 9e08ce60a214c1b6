# docs/guides/deployment.md explains installation, updates and scaling.

image:
  # Required. Build packaging/Dockerfile, and push it to a registry that your nodes can reach.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The pods have the ordinals firstBrokerId to firstBrokerId + replicas - 1, which are also the brokers'
# ids. Decommission a broker before you remove its pod. Scaling restarts no other broker.
replicas: 3
firstBrokerId: 0
# New ids for the ordinals of decommissioned brokers, such as `"3": 103`, because an id is never reused.
brokerIds: {}

# The listener for clients inside Kubernetes.
listener:
  port: 9092
  # While you change `tls` or `sasl`, this keeps the old listener open beside the new one.
  previous:
    # PLAINTEXT, SSL or SASL_PLAINTEXT; empty for none.
    protocol: ""
    port: 9092

# The name of the StatefulSet and the client service. Defaults to the release's name, followed by
# `-leat` unless it contains that.
fullnameOverride: ""
clusterDomain: cluster.local

# Broker keys from docs/reference/configuration.md, such as `num.partitions: 6`. A change restarts the brokers
# one at a time. `default.replication.factor` defaults to 3, or to `replicas` if that is lower.
# Pass passwords through `extraEnv` instead, because these values are stored in a ConfigMap.
config: {}

# The secret by which brokers authenticate each other. Required unless tls.interBroker is in effect.
peerSecret:
  secretName: ""
  key: secret
  # The key of a second secret that brokers accept, during a rotation.
  alternateKey: ""

tls:
  # A secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. Setting it enables HTTPS on
  # the HTTP port, and the two options below. Brokers load a renewed certificate without a restart.
  secretName: ""
  clients: true
  interBroker: true
  # Whether clients present a certificate: none, requested or required.
  clientAuth: none

sasl:
  # Requires authentication on the Kafka and HTTP ports, and enables ACLs.
  enabled: false
  mechanisms: [SCRAM-SHA-512, SCRAM-SHA-256]
  # A super user. It is created with the secret's password while the cluster has no users.
  bootstrapUser:
    name: admin
    secretName: ""
    key: password
  # Further principals that bypass ACLs, such as User:ann.
  superUsers: []

# Client properties for `kubectl exec POD -- leat ...`, which needs them with TLS or SASL.
commandConfig:
  secretName: ""
  key: client.properties

rack:
  # The pod label that becomes broker.rack; empty for no racks. Kubernetes 1.35 and later copy this
  # label from the node. A pod without the label has no rack.
  podLabel: topology.kubernetes.io/zone

storage:
  # Kubernetes rejects changes to these after installation; resize the claims themselves.
  size: 100Gi
  # Empty for the default class.
  className: ""

# A broker sizes its shards by the CPU limit and its buffers by the memory limit. The page cache
# counts towards the memory limit. Raise a limit together with its request.
resources:
  requests: {cpu: 2, memory: 4Gi}
  limits: {cpu: 2, memory: 4Gi}

# DoNotSchedule, ScheduleAnyway, or empty for no constraint.
spread:
  # With DoNotSchedule, each broker needs a node of its own.
  hosts: DoNotSchedule
  # With DoNotSchedule, nodes without a zone label get no broker.
  zones: ScheduleAnyway

service:
  annotations: {}

# A listener for clients outside Kubernetes, with the same TLS and SASL settings as the one inside.
external:
  # Enables it. Clients bootstrap at NAME.DOMAIN, and reach broker 0 at NAME-0.DOMAIN.
  domain: ""
  port: 9094
  # LoadBalancer, or ClusterIP behind a gateway that routes TLS connections by host name.
  serviceType: LoadBalancer
  annotations: {}
  # The networks that the load balancers admit; empty for all.
  sourceRanges: []
  # Permits this listener without TLS or without authentication.
  allowInsecure: false

# A pod that runs `leat ARGS --data-dir ...` on the volume of a stopped broker. Only for `helm template`.
recovery:
  broker: -1
  args: []

http:
  # Further names by which clients reach the HTTP port, such as that of an Ingress.
  allowedHosts: []

postgres:
  # Serves SQL to PostgreSQL clients on port 5432 of the service NAME-sql, with the users and the
  # certificate of the listener.
  enabled: false

metrics:
  # Adds prometheus.io annotations to the pods.
  annotations: true
  # Serves /metrics without authentication. Metrics name all topics and groups.
  open: false
  serviceMonitor:
    enabled: false
    labels: {}
    interval: 30s
    # A secret with `username` and `password` of a user who may describe the cluster.
    basicAuthSecretName: ""

podDisruptionBudget:
  enabled: true

# A stopping broker transfers its leaderships and syncs its logs, usually within seconds.
terminationGracePeriodSeconds: 60
# RollingUpdate, or OnDelete to restart the brokers yourself after `leat cluster wait-safe`.
updateStrategy: RollingUpdate
# The pause after a restarted broker has caught up, in which clients refresh their metadata. Some
# Kubernetes releases ignore it for pods that start in parallel.
minReadySeconds: 10

startupProbe: {periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 150}
livenessProbe: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
readinessProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 3}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise every start changes the group of every file.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# text or json.
logFormat: text
podAnnotations: {}
podLabels: {}
nodeSelector: {}
nodeAffinity: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
