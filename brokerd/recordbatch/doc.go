// Package recordbatch parses, validates and builds Kafka record batches (format v2, KIP-98).
//
// The input comes from clients and is untrusted. Every length is checked before it is used, and decompression has a
// size limit.
package recordbatch
