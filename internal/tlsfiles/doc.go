// Package tlsfiles makes TLS connections from certificate files that may change while the process runs.
//
// [ParseConfig] reads Kafka's ssl.* keys, and [Open] loads the files into a [Store]. Every handshake uses the store's
// current certificate and CAs, on both the accepting and the dialing side. [Store.Reload] replaces them only after the
// new files have passed all checks, so a half-finished renewal does no harm
// (docs/internals/design/security.md#certificates).
//
// Session resumption is off. Connections live long, and a resumed session would skip the check of the certificate.
package tlsfiles
