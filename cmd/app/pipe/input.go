package pipe

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/inspect/records"
	"github.com/skiffmq/skiff/internal/exit"
)

// The formats that have a name. Any other format is a layout of franz-go, as rpk and kcl use it.
const (
	// Lines is one value on each line.
	Lines = "lines"
	// JSON is one [records.Record] on each line.
	JSON = "json"
	// Raw is values without a separator. The whole input is one value.
	Raw = "raw"
)

// Input says how a byte stream becomes records.
type Input struct {
	Format string
	// KeySeparator, if not empty, splits each line into the key and the value. It needs the format Lines.
	KeySeparator string
	// Key, if not nil, replaces the key of each record.
	Key []byte
	// Headers are added to each record.
	Headers []kgo.RecordHeader
	// Tombstones turns empty values into null.
	Tombstones bool
}

// Source returns the next record, or io.EOF.
type Source func() (*kgo.Record, error)

// Open returns the records of a stream.
func (in Input) Open(r io.Reader) (Source, error) {
	limited := &io.LimitedReader{R: lateEnd{r}}
	next, err := in.parser(limited)
	if err != nil {
		return nil, err
	}
	return func() (*kgo.Record, error) {
		limited.N = recordBytesMax
		record, err := next()
		if limited.N == 0 {
			return nil, fmt.Errorf("it is larger than %d MiB", recordBytesMax>>20)
		}
		if err != nil {
			return nil, err
		}
		if in.Key != nil {
			record.Key = in.Key
		}
		if in.Tombstones && len(record.Value) == 0 {
			record.Value = nil
		}
		record.Headers = append(record.Headers, in.Headers...)
		return record, nil
	}, nil
}

// endDelay is ample for a signal to reach Produce.
const endDelay = 50 * time.Millisecond

// lateEnd delays the end of a stream. Ctrl-C also kills the program that writes a pipe, perhaps in the middle of a
// record. If that end arrived before the signal, Produce would write the partial record, and report success.
type lateEnd struct{ io.Reader }

func (r lateEnd) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if errors.Is(err, io.EOF) {
		time.Sleep(endDelay)
	}
	return n, err
}

func (in Input) parser(r io.Reader) (Source, error) {
	switch in.Format {
	case Lines:
		return lineSource(r, []byte(in.KeySeparator)), nil
	case JSON:
		return jsonSource(r), nil
	case Raw:
		return rawSource(r), nil
	}
	reader, err := kgo.NewRecordReader(r, in.Format)
	if err := checkLayout(in.Format, err); err != nil {
		return nil, err
	}
	return func() (*kgo.Record, error) {
		record, err := reader.ReadRecord()
		if err == nil && record.Value == nil {
			record.Value = []byte{} // franz-go reads an empty value as a tombstone
		}
		return record, err
	}, nil
}

// checkLayout explains the error of parsing a layout. A layout without a verb is a mistyped name.
func checkLayout(layout string, err error) error {
	const fix = `use lines, json, raw, or a format string such as '%k %v\n'`
	switch {
	case !strings.Contains(layout, "%"):
		return exit.Usage(fix, "unknown format %q", layout)
	case err != nil:
		return exit.Usage(fix, "format %q: %v", layout, err)
	}
	return nil
}

// lineSource splits at \n only, so a \r stays in the value. The last line needs no \n.
func lineSource(r io.Reader, separator []byte) Source {
	lines := bufio.NewReaderSize(r, streamBufferBytes)
	return func() (*kgo.Record, error) {
		line, err := lines.ReadBytes('\n')
		if err != nil && (len(line) == 0 || !errors.Is(err, io.EOF)) {
			return nil, err
		}
		line = bytes.TrimSuffix(line, []byte("\n"))
		if len(separator) == 0 {
			return &kgo.Record{Value: line}, nil
		}
		key, value, found := bytes.Cut(line, separator)
		if !found {
			return nil, fmt.Errorf("the line has no key separator %q", separator)
		}
		return &kgo.Record{Key: key, Value: value}, nil
	}
}

func rawSource(r io.Reader) Source {
	done := false
	return func() (*kgo.Record, error) {
		if done {
			return nil, io.EOF
		}
		done = true
		value, err := io.ReadAll(r)
		return &kgo.Record{Value: value}, err
	}
}

// noTimestamp marks a JSON record without the field timestamp_ms.
const noTimestamp = math.MinInt64

// jsonSource refuses unknown fields and a missing value. Otherwise any JSON document would become a tombstone.
func jsonSource(r io.Reader) Source {
	decoder := json.NewDecoder(bufio.NewReaderSize(r, streamBufferBytes))
	decoder.DisallowUnknownFields()
	return func() (*kgo.Record, error) {
		var in struct {
			records.Record
			Value json.RawMessage `json:"value"`
		}
		in.TimestampMs = noTimestamp
		if err := decoder.Decode(&in); err != nil {
			return nil, err
		}
		if in.Value == nil {
			return nil, errors.New(`the field "value" is missing`)
		}
		if err := in.Record.Value.UnmarshalJSON(in.Value); err != nil {
			return nil, err
		}
		record := &kgo.Record{Partition: in.Partition, Key: in.Key, Value: in.Record.Value}
		for _, h := range in.Headers {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: string(h.Key), Value: h.Value})
		}
		if in.TimestampMs == noTimestamp {
			return record, nil
		}
		if in.TimestampMs < -1 || in.TimestampMs > math.MaxInt64/int64(time.Millisecond) { // franz-go counts in nanoseconds
			return nil, fmt.Errorf("timestamp_ms %d is not a time between 1970 and 2262", in.TimestampMs)
		}
		record.Timestamp = time.UnixMilli(in.TimestampMs)
		return record, nil
	}
}
