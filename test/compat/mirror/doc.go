// Package mirror has no code. Its tests let real Skiff processes mirror Apache Kafka, with KRaft and with ZooKeeper.
//
// `make long SUITE=mirror` runs them, and `SUITE=mirror-bench` compares a mirror with MirrorMaker 2.
package mirror
