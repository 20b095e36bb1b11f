// Package transport carries Raft traffic between quorum nodes, on the same port as gRPC.
//
//	                     +--> gRPC listener        (first bytes "PRI ")
//	port 9093 --> Mux ---+--> Raft handshake       (first byte 0xF5) --> Layer --> raft.NetworkTransport
//	                     +--> Kafka's quorum tool  (first byte 0x00) --> package kafkaport
//	                     +--> one log line, closed (HTTP, anything else)
//
// A Raft connection starts with a handshake: the dialer sends a [Preamble] and the acceptor a [Response]
// (docs/internals/formats/raft-transport.md). Before any Raft message, the handshake checks that:
//
//   - Both nodes belong to the same cluster and lineage.
//   - The acceptor is the intended node. A node with a wiped disk would otherwise grant any vote.
//   - Neither node has lost entries that it acknowledged to the other.
//
// A node's Raft address is its identity, "<node id>.<directory uuid>", because hashicorp/raft stores a vote as the
// candidate's address. The [AddressBook] maps that identity to host:port at each dial, so nodes can move without a
// change of the Raft configuration.
//
// [Network] wraps the library's transport to work around its known problems (docs/internals/design/raft.md#no-fork).
package transport
