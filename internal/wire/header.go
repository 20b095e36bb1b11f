package wire

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// apiVersionsKey is the one API whose response header never has tags.
const apiVersionsKey = 18

// RequestPrefixBytes is the length of the API key, the version and the correlation id at the start of a request.
const RequestPrefixBytes = 8

// ErrMalformed is returned when a message cannot be decoded.
var ErrMalformed = errors.New("malformed message")

// RequestHeader is the header of every request.
type RequestHeader struct {
	// Key is the API key.
	Key int16
	// Version is the API version of the request and its response.
	Version int16
	// CorrelationID is repeated in the response.
	CorrelationID int32
	// ClientID is the client's client.id, or empty.
	ClientID string
}

// ParsePrefix parses the first [RequestPrefixBytes] of a request. They let the server reject a request before it reads
// the body.
func ParsePrefix(b []byte) (RequestHeader, error) {
	if len(b) < RequestPrefixBytes {
		return RequestHeader{}, fmt.Errorf("%w: request header has only %d bytes", ErrMalformed, len(b))
	}
	return RequestHeader{
		Key:           int16(binary.BigEndian.Uint16(b)),
		Version:       int16(binary.BigEndian.Uint16(b[2:])),
		CorrelationID: int32(binary.BigEndian.Uint32(b[4:])),
	}, nil
}

// ParseRequestHeader parses the header fields that all APIs and versions share. It also returns the remaining bytes,
// for [DecodeRequest]: the header's tags, if the version is flexible, and the body.
func ParseRequestHeader(frame []byte) (RequestHeader, []byte, error) {
	h, err := ParsePrefix(frame)
	if err != nil {
		return h, nil, err
	}
	rest := frame[RequestPrefixBytes:]
	if len(rest) < 2 {
		return h, nil, fmt.Errorf("%w: no client id", ErrMalformed)
	}
	n := int(int16(binary.BigEndian.Uint16(rest)))
	rest = rest[2:]
	if n < 0 { // null
		return h, rest, nil
	}
	if n > len(rest) {
		return h, nil, fmt.Errorf("%w: client id has length %d, but only %d bytes remain", ErrMalformed, n, len(rest))
	}
	h.ClientID = string(rest[:n])
	return h, rest[n:], nil
}

// DecodeRequest decodes the bytes after the header into req. The caller must set a version that kmsg supports, because
// kmsg does not check it. The byte slices in req share memory with rest. Trailing bytes are ignored.
func DecodeRequest(req kmsg.Request, rest []byte) error {
	body, err := skipTags(rest, req.IsFlexible())
	if err != nil {
		return err
	}
	return decode(req, body)
}

// FormatRequest returns a whole frame that carries req: size, header and body.
func FormatRequest(req kmsg.Request, clientID string, correlationID int32) []byte {
	const typicalBytes = 256 // a Fetch for a few partitions
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID)).AppendRequest(make([]byte, 0, typicalBytes),
		req, correlationID)
}

// AppendResponse appends a whole frame that carries resp: size, header and body.
func AppendResponse(dst []byte, resp kmsg.Response, correlationID int32) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(correlationID))
	if responseHasTags(resp) {
		dst = append(dst, 0)
	}
	dst = resp.AppendTo(dst)
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-sizeBytes))
	return dst
}

// ParseResponse checks the correlation id of a response frame and decodes it into resp, whose version must be set. The
// byte slices in resp share memory with frame.
func ParseResponse(frame []byte, resp kmsg.Response, correlationID int32) error {
	if len(frame) < 4 {
		return fmt.Errorf("%w: response has only %d bytes", ErrMalformed, len(frame))
	}
	if err := checkCorrelationID(frame, correlationID); err != nil {
		return err
	}
	body, err := skipTags(frame[4:], responseHasTags(resp))
	if err != nil {
		return err
	}
	return decode(resp, body)
}

func checkCorrelationID(frame []byte, want int32) error {
	if got := int32(binary.BigEndian.Uint32(frame)); got != want {
		return fmt.Errorf("%w: response has correlation id %d, expected %d", ErrMalformed, got, want)
	}
	return nil
}

// responseHasTags reports whether the response header has tagged fields (header version 1).
func responseHasTags(resp kmsg.Response) bool {
	return resp.IsFlexible() && resp.Key() != apiVersionsKey
}

// decode decodes body into m. It converts a panic in kmsg to an error, so that a malformed message cannot crash the
// process.
func decode(m interface{ ReadFrom([]byte) error }, body []byte) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %T: decoder panicked: %v", ErrMalformed, m, p)
		}
	}()
	if err := m.ReadFrom(body); err != nil {
		return fmt.Errorf("%w: %T: %w", ErrMalformed, m, err)
	}
	return nil
}

// skipTags returns b after its tag section, or b itself when it has none.
func skipTags(b []byte, has bool) ([]byte, error) {
	if !has {
		return b, nil
	}
	num, b, err := uvarint(b)
	if err != nil {
		return nil, err
	}
	for ; num > 0; num-- { // bounded by len(b): each iteration consumes at least two bytes
		var size uint32
		if _, b, err = uvarint(b); err != nil {
			return nil, err
		}
		if size, b, err = uvarint(b); err != nil {
			return nil, err
		}
		if uint64(size) > uint64(len(b)) {
			return nil, fmt.Errorf("%w: header tag has length %d, but only %d bytes remain", ErrMalformed, size, len(b))
		}
		b = b[size:]
	}
	return b, nil
}

// uvarint reads an unsigned varint of at most 32 bits.
func uvarint(b []byte) (uint32, []byte, error) {
	v, n := binary.Uvarint(b)
	if n <= 0 || v > 1<<32-1 {
		return 0, nil, fmt.Errorf("%w: bad varint in the header's tags", ErrMalformed)
	}
	return uint32(v), b[n:], nil
}
