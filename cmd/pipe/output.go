package pipe

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/inspect/records"
)

// Output says how records become a byte stream.
type Output struct {
	Format string
	// Terminal escapes control characters, except for newlines and tabs. A record could otherwise control the terminal.
	Terminal bool
}

// Sink writes records to a stream.
type Sink struct {
	out      *bufio.Writer
	terminal bool
	format   func(*bytes.Buffer, *kgo.Record) error
	// text holds one formatted record.
	text bytes.Buffer
}

// Open returns a Sink that writes to w.
func (o Output) Open(w io.Writer) (*Sink, error) {
	s := &Sink{out: bufio.NewWriterSize(w, streamBufferBytes), terminal: o.Terminal, format: formatJSON}
	layout := o.Format
	switch o.Format {
	case JSON:
		return s, nil
	case Lines:
		layout = `%v\n`
	case Raw:
		layout = "%v"
	}
	formatter, err := kgo.NewRecordFormatter(layout)
	s.format = func(text *bytes.Buffer, r *kgo.Record) error {
		_, err := text.Write(formatter.AppendRecord(text.AvailableBuffer(), r))
		return err
	}
	return s, checkLayout(layout, err)
}

func formatJSON(text *bytes.Buffer, r *kgo.Record) error {
	out := records.Record{
		Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, TimestampMs: r.Timestamp.UnixMilli(), Key: r.Key, Value: r.Value,
		Headers: make([]records.Header, len(r.Headers)),
	}
	for i, h := range r.Headers {
		out.Headers[i] = records.Header{Key: append(records.Bytes{}, h.Key...), Value: h.Value}
	}
	encoder := json.NewEncoder(text)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(out)
}

func (s *Sink) write(r *kgo.Record) error {
	s.text.Reset()
	if err := s.format(&s.text, r); err != nil {
		return err
	}
	text := s.text.Bytes()
	if s.terminal {
		text = printable(text)
	}
	_, err := s.out.Write(text)
	return err
}

// printable applies [config.Printable] to everything but newlines and tabs.
func printable(text []byte) (out []byte) {
	for {
		i := bytes.IndexAny(text, "\n\t")
		if i < 0 {
			return append(out, config.Printable(string(text))...)
		}
		out = append(append(out, config.Printable(string(text[:i]))...), text[i])
		text = text[i+1:]
	}
}
