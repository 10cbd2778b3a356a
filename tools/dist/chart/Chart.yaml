apiVersion: v2
name: barnabas
description: A Kafka-compatible message broker that needs no ZooKeeper
type: application
kubeVersion: ">=1.25.0-0"
# `make dist` replaces both with the release version.
version: 0.0.0
appVersion: 0.0.0
