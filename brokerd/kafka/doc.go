// Package kafka implements the server side of the Kafka protocol, for clients and for other brokers.
//
// Handlers only translate. They read topics and leaders from the metadata image, pass records to package replica,
// group requests to package group and transactions to package txn, and forward metadata changes to the active
// controller. [Config] lists these dependencies.
//
// # Goroutines
//
//	Serve        one per listener, started by the caller: accepts connections
//	run          one per connection: handles its requests one at a time (I18)
//	pipeline     up to five per connection: each sends one Produce response after replication
//	watch        one per waiting request: cancels the wait if the peer disconnects
//	auto-create  one per batch of topics being auto-created
//
// # Adding an API
//
// Create a file named after the API key, with a comment that states the supported versions. Add its api variable to
// allAPIs and a row to docs/reference/protocol.md. Give it a guard (guard.go), and a probe in test/compat/conformance.
// Record differences from Kafka in docs/reference/divergence.md.
//
// # Untrusted input
//
// The server checks a frame's size, key and version before it reads the body, and grows the buffer only as bytes
// arrive. It counts a request's items and waits for their memory before it decodes them. [Limits] and decode.go hold
// the bounds. An invalid request closes its own connection, and each kind of failure is logged at most once per second.
//
// On a listener with TLS or SASL, a connection authenticates before any other request is read; see identity.go.
package kafka
