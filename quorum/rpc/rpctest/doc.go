// Package rpctest provides a quorum without Raft for tests. Each node runs the real controller loop, feed and gRPC
// services on a shared in-memory log. Connections are in memory and can be refused or blackholed. The package works
// inside and outside synctest bubbles.
package rpctest
