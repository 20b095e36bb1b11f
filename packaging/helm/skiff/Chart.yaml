apiVersion: v2
name: skiff
description: A Kafka-compatible cluster with its own Raft quorum
type: application
# `make release` sets both versions, and the image in values.yaml.
version: 0.0.0
appVersion: "0.0.0"
# Node ids come from StatefulSet ordinals that start at 1, and from the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
keywords: [kafka, streaming]
