apiVersion: v2
name: skiff
description: A Kafka-compatible cluster with its own Raft quorum
type: application
version: 0.1.0
# Node ids come from StatefulSet ordinals that start at 1, and from the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
keywords: [kafka, streaming]
