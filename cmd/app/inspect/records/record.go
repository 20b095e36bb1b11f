package records

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"unicode/utf8"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/cmd/app/inspect/schema"
)

// Record is one Kafka record. Its JSON form loses nothing.
type Record struct {
	Topic       string   `json:"topic"`
	Partition   int32    `json:"partition"`
	Offset      int64    `json:"offset"`
	TimestampMs int64    `json:"timestamp_ms"`
	Key         Bytes    `json:"key"`
	Value       Bytes    `json:"value"`
	Headers     []Header `json:"headers"`
	// KeyDecoded and ValueDecoded need a schema registry.
	KeyDecoded   *schema.Decoded `json:"key_decoded,omitempty"`
	ValueDecoded *schema.Decoded `json:"value_decoded,omitempty"`
}

// Header is one header of a record. Several headers can have the same key.
type Header struct {
	Key   Bytes `json:"key"`
	Value Bytes `json:"value"`
}

// Bytes is a key or a value. In JSON, Kafka's null is null, valid UTF-8 is a string, and all else is {"base64": "..."}.
type Bytes []byte

// MarshalJSON implements [json.Marshaler].
func (b Bytes) MarshalJSON() ([]byte, error) {
	if b == nil {
		return []byte("null"), nil
	}
	if !utf8.Valid(b) {
		return append(base64.StdEncoding.AppendEncode([]byte(`{"base64":"`), b), `"}`...), nil
	}
	return schema.AppendString(nil, b), nil
}

// UnmarshalJSON implements [json.Unmarshaler].
func (b *Bytes) UnmarshalJSON(data []byte) error {
	var text string
	var binary map[string][]byte
	switch {
	case bytes.Equal(data, []byte("null")):
		*b = nil
	case utf8.Valid(data) && json.Unmarshal(data, &text) == nil: // package json would replace invalid UTF-8
		*b = append(Bytes{}, text...)
	case json.Unmarshal(data, &binary) == nil && len(binary) == 1 && binary["base64"] != nil:
		*b = binary["base64"]
	default:
		return errors.New(`a key or value must be null, a UTF-8 string or {"base64": "..."}`)
	}
	return nil
}

// Excerpt is a record whose large parts are cut.
type Excerpt struct {
	Record
	// KeyBytes, ValueBytes and HeaderCount describe the whole record.
	KeyBytes    int `json:"key_bytes"`
	ValueBytes  int `json:"value_bytes"`
	HeaderCount int `json:"header_count"`
	// Truncated is set if any part was cut.
	Truncated bool `json:"truncated"`
	// Unreadable says why the record batch at Offset was skipped. The excerpt has no key and no value then.
	Unreadable string `json:"unreadable,omitempty"`
}

// Cut limits the parts of an excerpt.
type Cut struct {
	// Bytes applies to the key and to the value.
	Bytes int
	// HeaderBytes applies to each key and value of the first Headers headers.
	Headers, HeaderBytes int
}

// excerpt copies a record, which is valid only during the visit of its batch.
func (c Cut) excerpt(topic string, partition int32, r recordbatch.Record) Excerpt {
	e := Excerpt{KeyBytes: len(r.Key), ValueBytes: len(r.Value), HeaderCount: len(r.Headers), Truncated: len(r.Headers) > c.Headers}
	head := func(b []byte, n int) Bytes {
		if len(b) <= n {
			return bytes.Clone(b)
		}
		e.Truncated = true
		return bytes.Clone(Head(b, n))
	}
	record := Record{Topic: topic, Partition: partition, Offset: r.Offset, TimestampMs: r.TimestampMs, Headers: []Header{}}
	record.Key, record.Value = head(r.Key, c.Bytes), head(r.Value, c.Bytes)
	for _, h := range r.Headers[:min(len(r.Headers), c.Headers)] {
		record.Headers = append(record.Headers, Header{head(h.Key, c.HeaderBytes), head(h.Value, c.HeaderBytes)})
	}
	e.Record = record
	return e
}

// Head returns at most the first n bytes. It does not split a character, so that text stays text.
func Head(b []byte, n int) []byte {
	if len(b) <= n {
		return b
	}
	for end := n; end > 0 && end > n-utf8.UTFMax; end-- {
		if utf8.RuneStart(b[end]) {
			return b[:end]
		}
	}
	return b[:n]
}

// Decode decodes the key and the value, unless they were cut. The results contain their errors.
func (e *Excerpt) Decode(ctx context.Context, registry *schema.Registry, limit int) {
	if len(e.Key) == e.KeyBytes {
		e.KeyDecoded, _ = registry.Decode(ctx, e.Key, limit)
	}
	if len(e.Value) == e.ValueBytes {
		e.ValueDecoded, _ = registry.Decode(ctx, e.Value, limit)
	}
}
