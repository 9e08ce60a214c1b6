apiVersion: v2
name: leat
description: A Kafka-compatible, Raft-replicated log broker
type: application
version: 0.5.0
appVersion: "0.5.0"
# Scaling down needs the start ordinal of a StatefulSet.
kubeVersion: ">=1.27.0-0"
keywords: [kafka, streaming, raft]
