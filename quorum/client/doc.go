// Package client is the quorum client of brokers and tools. It keeps one connection for each quorum node.
//
// # Retries
//
// A request that had no effect is retried until the caller's context is done. If the outcome of an attempt is unknown,
// the client retries only requests that are idempotent or have a request id. Otherwise it returns OUTCOME_UNKNOWN, and
// the caller must check the metadata before it repeats the request.
//
// # Finding the active controller
//
// The client caches the address of the active controller and follows redirects. If that fails, all waiting calls share
// one search, which polls every known address in parallel. The polling interval is a tenth of the time since the search
// began, between 20 ms and 1 s, with jitter.
//
// # Following the metadata
//
// [Client.Follow] streams the metadata from one quorum node, called the source, and prefers the active controller. It
// switches to another node if the source is silent, has lost contact with the leader, or is behind the caller.
package client
