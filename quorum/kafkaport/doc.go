// Package kafkaport serves Kafka's protocol on the port of a quorum node, for `kafka-metadata-quorum.sh
// --bootstrap-controller` (KIP-919). That tool then works while no broker runs.
//
// The client asks any node for DescribeCluster, which names the active controller. It sends its other requests there.
// A node that no longer leads responds with NOT_CONTROLLER, and the client starts again.
//
// Only the APIs in api.go are served. Each one needs the same right as the gRPC method that it stands for
// (docs/internals/design/voters.md#kafkas-tool).
package kafkaport
