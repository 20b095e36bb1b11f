package pipe

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/inspect/records"
	"github.com/skiffmq/skiff/cmd/app/inspect/schema"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/internal/exit"
)

// decodedBytesMax limits the JSON of a decoded key or value.
const decodedBytesMax = 64 << 20

// Output says how records become a byte stream.
type Output struct {
	Format string
	// Append, if not nil, replaces Format. It appends the text of a record to a buffer.
	Append func([]byte, *kgo.Record) []byte
	// Terminal escapes control characters, except for newlines and tabs. A record could otherwise control the terminal.
	Terminal bool
	// Registry may be nil.
	// With it, the format JSON gets the decoded key and value too, and other formats get them instead.
	Registry *schema.Registry
}

// Sink writes records to a stream.
type Sink struct {
	Output
	out *bufio.Writer
	// text holds one formatted record.
	text bytes.Buffer
	// undecoded is the first error of a key or value that was written without decoding.
	undecoded error
}

// Open returns a Sink that writes to w.
func (o Output) Open(w io.Writer) (*Sink, error) {
	s, layout := &Sink{Output: o, out: bufio.NewWriterSize(w, streamBufferBytes)}, o.Format
	switch {
	case o.Append != nil, o.Format == JSON:
		return s, nil
	case o.Format == Lines:
		layout = `%v\n`
	case o.Format == Raw:
		layout = "%v"
	}
	formatter, err := kgo.NewRecordFormatter(layout)
	s.Append = formatter.AppendRecord
	return s, checkLayout(layout, err)
}

func (s *Sink) write(ctx context.Context, r *kgo.Record) error {
	key, keyErr := s.decode(ctx, r, r.Key)
	value, valueErr := s.decode(ctx, r, r.Value)
	if err := cmp.Or(keyErr, valueErr); err != nil {
		return err
	}
	s.text.Reset()
	if s.Append == nil {
		out := recordOf(r)
		out.KeyDecoded, out.ValueDecoded = key, value
		encoder := json.NewEncoder(&s.text)
		encoder.SetEscapeHTML(false)
		if err := encoder.Encode(out); err != nil {
			return records.Failure(fmt.Sprintf("%s-%d at offset %d", r.Topic, r.Partition, r.Offset), err)
		}
	} else {
		r.Key, r.Value = decodedOr(key, r.Key), decodedOr(value, r.Value)
		s.text.Write(s.Append(s.text.AvailableBuffer(), r))
	}
	text := s.text.Bytes()
	if s.Terminal {
		text = []byte(human.PrintableText(string(text)))
	}
	_, err := s.out.Write(text)
	return err
}

// decode fails only without the registry. Data that merely begins like a schema id is common in keys.
func (s *Sink) decode(ctx context.Context, r *kgo.Record, data []byte) (*schema.Decoded, error) {
	decoded, err := s.Registry.Decode(ctx, data, decodedBytesMax)
	if errors.Is(err, schema.ErrUnavailable) {
		return nil, exit.Failed("check the address and the password of the registry, or read without one", "%w", err)
	}
	if err != nil && s.undecoded == nil {
		s.undecoded = fmt.Errorf("%s-%d at offset %d: %s", r.Topic, r.Partition, r.Offset, decoded.Error)
	}
	return decoded, nil
}

func decodedOr(decoded *schema.Decoded, data []byte) []byte {
	if decoded == nil || decoded.JSON == nil {
		return data
	}
	return decoded.JSON
}

func recordOf(r *kgo.Record) records.Record {
	out := records.Record{
		Topic: r.Topic, Partition: r.Partition, Offset: r.Offset,
		TimestampMs: r.Timestamp.UnixMilli(), Key: r.Key, Value: r.Value,
		Headers: make([]records.Header, len(r.Headers)),
	}
	for i, h := range r.Headers {
		out.Headers[i] = records.Header{Key: append(records.Bytes{}, h.Key...), Value: h.Value}
	}
	return out
}
