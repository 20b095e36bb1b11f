// Package wire implements the framing of Kafka's protocol: size-prefixed frames, request and response headers, and a
// client connection.
//
// Package kmsg encodes the message bodies, and brokerd/kafka implements the APIs. Followers fetch through [Conn].
//
//	frame     = size int32 | size bytes
//	request   = api key int16 | version int16 | correlation id int32 | client id nullable string | [tags] | body
//	response  = correlation id int32 | [tags] | body
//
// The client id never uses the compact encoding. Headers have tags if the body's version is flexible (KIP-482). The
// exception is the ApiVersions response, which a client must parse before it knows the broker's versions (KIP-511).
//
// Lengths from the network are not trusted. A frame's size is checked before its body is read, and buffers grow only as
// data arrives (I20).
package wire
