// Package rpc implements the gRPC services through which brokers and tools use a quorum node.
//
// A handler checks the caller's cluster id and lineage, passes the request and its decision function to package active,
// and converts the result. Heartbeats that change nothing bypass that queue and get their response from the applied
// image, so a slow decision cannot delay them.
//
// gRPC runs one goroutine for each call. A session adds one that receives heartbeats, and at most one that waits for a
// decision. A Follow stream adds one that sends, so that the handler can time out on a follower that does not read.
//
// A rejection is a gRPC status with a controller.v1.Error as its detail.
package rpc
