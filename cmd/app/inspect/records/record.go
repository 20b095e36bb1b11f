package records

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"unicode/utf8"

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
