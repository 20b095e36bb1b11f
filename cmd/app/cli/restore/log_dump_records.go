package restore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

// dumpedRecord is one Kafka record in the output. JSON shows bytes in base64, and Kafka's null as null.
type dumpedRecord struct {
	Offset      int64          `json:"offset"`
	TimestampMs int64          `json:"timestamp_ms"`
	Key         []byte         `json:"key"`
	Value       []byte         `json:"value"`
	Headers     []dumpedHeader `json:"headers"`
}

type dumpedHeader struct {
	Key   string `json:"key"`
	Value []byte `json:"value"`
}

// tail prints the records that a replica has cut off. It describes them on notes, so that the output has only records.
func (d *dump) tail(path string, notes io.Writer) error {
	t, err := stray.ReadTail(vfs.OSFS{}, path, nil)
	if err != nil {
		return d.readError(err)
	}
	what := "were never committed"
	switch {
	case t.Last < t.First:
		what = "were lost if a missing replica had them; the file has no records"
	case t.Bytes == 0:
		what = "were committed, but this broker had lost them; the file has no records"
	case t.GivenUp || t.LeaderEpoch == stray.CutByRecovery:
		what = "may have been acknowledged"
	}
	fmt.Fprintf(output.Escape(notes), "%s of %s-%d %s (leader epoch %d, %s)\n",
		doctor.OffsetRange(t.First, t.Last), t.Topic, t.ID.Partition, what, t.LeaderEpoch, t.Since.UTC().Format(time.RFC3339))
	d.from = max(d.from, t.First) // the first batch can begin with deleted records
	_, err = stray.ReadTail(vfs.OSFS{}, path, d.recordBatch)
	return d.readError(err)
}

// replica prints the records in the directory of a replica or a stray.
func (d *dump) replica(dir string, notes io.Writer) error {
	names, _ := (vfs.OSFS{}).ReadDir(dir)
	if slices.ContainsFunc(names, partlog.IsJournalMark) { // Inspect reports an error
		fmt.Fprintln(notes, "this log uses the broker's journal; after a power failure, its end can be missing or look corrupt until the broker has started")
	}
	log, err := partlog.Inspect(nil, dir)
	if err != nil {
		return d.readError(err)
	}
	d.from = max(d.from, log.StartOffset)
	var failed error
	err = partlog.Scan(nil, dir, func(s partlog.Scanned) bool {
		if s.Err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s at byte %d: %w", s.Segment, s.Position, s.Err))
			return true // the next segment may be intact
		}
		err := d.recordBatch(s.Batch)
		if failed == nil || !errors.Is(err, errEnough) {
			failed = errors.Join(failed, err)
		}
		return err == nil
	})
	return d.readError(errors.Join(err, failed))
}

func (d *dump) recordBatch(batch []byte) error {
	h, err := recordbatch.Parse(batch)
	if err != nil || h.IsControl() || h.LastOffset() < d.from {
		return err
	}
	var printErr error
	err = recordbatch.Iterate(batch, math.MaxInt32, func(r recordbatch.Record) bool {
		printErr = d.printRecord(r)
		return printErr == nil
	})
	return errors.Join(err, printErr)
}

func (d *dump) printRecord(r recordbatch.Record) error {
	switch {
	case r.Offset < d.from:
		return nil
	case d.to > 0 && r.Offset > d.to, d.limit > 0 && d.printed >= d.limit:
		return errEnough
	}
	d.printed++
	out := dumpedRecord{Offset: r.Offset, TimestampMs: r.TimestampMs, Key: r.Key, Value: r.Value, Headers: []dumpedHeader{}}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, dumpedHeader{Key: string(h.Key), Value: h.Value})
	}
	if d.json {
		return d.failed(json.NewEncoder(output.Escape(d.w)).Encode(out))
	}
	_, err := io.WriteString(d.w, out.line())
	return d.failed(err)
}

func (r dumpedRecord) line() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d %s key=%s value=%s",
		r.Offset, time.UnixMilli(r.TimestampMs).UTC().Format(time.RFC3339Nano), quoteBytes(r.Key), quoteBytes(r.Value))
	for _, h := range r.Headers {
		fmt.Fprintf(&b, " header %q=%s", h.Key, quoteBytes(h.Value))
	}
	return b.String() + "\n"
}

func quoteBytes(b []byte) string {
	if b == nil {
		return "null"
	}
	return strconv.Quote(string(b))
}
