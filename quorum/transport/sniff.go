package transport

import "slices"

// sniffBytes is the number of bytes that identify a protocol. Every expected client sends that many without waiting for
// the server.
const sniffBytes = 4

// kind is the protocol of a connection.
type kind int

const (
	kindUnknown kind = iota
	kindGRPC
	kindRaft
	kindTLS
	kindHTTP
	kindKafka
)

// classify guesses the protocol from the first bytes.
func classify(head [sniffBytes]byte) kind {
	switch {
	case string(head[:]) == "PRI ":
		return kindGRPC
	case head[0] == preambleMagic[0]:
		return kindRaft
	case head[0] == 0x16 && head[1] == 0x03: // handshake record of TLS 1.x
		return kindTLS
	case isHTTP(head[:]):
		return kindHTTP
	case head[0] == 0: // the length of a Kafka request below 16 MiB
		return kindKafka
	}
	return kindUnknown
}

func isHTTP(head []byte) bool {
	methods := []string{"GET ", "HEAD", "POST", "PUT ", "DELE", "OPTI", "CONN", "PATC", "TRAC"}
	return slices.Contains(methods, string(head))
}

// description returns the log message for a client with the wrong protocol.
func (k kind) description() string {
	switch k {
	case kindTLS:
		return "a TLS client connected to the quorum port, which does not use TLS"
	case kindHTTP:
		return "an HTTP/1 client connected to the quorum port; health and metrics are on the admin port"
	case kindUnknown, kindGRPC, kindRaft, kindKafka:
	}
	return "a client with an unknown protocol connected to the quorum port"
}

// errorResponse returns an error message in the client's protocol, or nil.
func (k kind) errorResponse() []byte {
	switch k {
	case kindTLS:
		return []byte{0x15, 0x03, 0x01, 0x00, 0x02, 0x02, 0x46} // fatal alert: protocol version
	case kindHTTP:
		const text = "This is a Skiff quorum port. Health and metrics are on the admin port.\n"
		return []byte("HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain\r\n\r\n" + text)
	case kindUnknown, kindGRPC, kindRaft, kindKafka:
	}
	return nil
}
