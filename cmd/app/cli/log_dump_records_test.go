package cli

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// printedRecord is a record of `skiff log dump -o json`.
type printedRecord struct {
	Offset      int64
	TimestampMs int64 `json:"timestamp_ms"`
	Key, Value  []byte
	Headers     []printedHeader
}

type printedHeader struct {
	Key   string
	Value []byte
}

// batchOfEachCodec returns five batches of two records, from offset 0 on.
func batchOfEachCodec(t *testing.T) (batches []byte, want []printedRecord) {
	t.Helper()
	for codec := recordbatch.CodecNone; codec <= recordbatch.CodecZstd; codec++ {
		offset := int64(len(want))
		batch, err := recordbatch.Build([]recordbatch.Record{
			{TimestampMs: 1000, Key: []byte("k\x1b"), Value: []byte{0xff, 0}, Headers: []recordbatch.RecordHeader{
				{Key: []byte("h"), Value: []byte("v")}, {Key: []byte("n")},
			}},
			{TimestampMs: 2000, Key: []byte{}},
		}, recordbatch.BuildOptions{Codec: codec, BaseOffset: offset})
		if err != nil {
			t.Fatal(err)
		}
		batches = append(batches, batch...)
		want = append(want,
			printedRecord{
				Offset: offset, TimestampMs: 1000, Key: []byte("k\x1b"), Value: []byte{0xff, 0},
				Headers: []printedHeader{{"h", []byte("v")}, {"n", nil}},
			},
			printedRecord{Offset: offset + 1, TimestampMs: 2000, Key: []byte{}, Headers: []printedHeader{}})
	}
	return batches, want
}

func saveTail(t *testing.T, dir string, givenUp bool, batches []byte) string {
	t.Helper()
	tail := stray.Tail{
		ID: fsm.PartitionID{Topic: fsm.UUID{15: 1}}, Topic: "orders", First: 1, Last: 9, GivenUp: givenUp, Since: time.Now(),
	}
	path, err := stray.SaveTail(vfs.OSFS{}, dir, tail, 0, func(w io.Writer) error { _, err := w.Write(batches); return err })
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func TestLogDumpPrintsEveryByteOfTheRecords(t *testing.T) {
	batches, want := batchOfEachCodec(t)
	replica := t.TempDir()
	log, err := partlog.Open(replica, partlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err = log.AppendAsFollower(batches, 0); errors.Join(err, log.SetStartOffset(1), log.Close()) != nil {
		t.Fatal("cannot write the replica:", err)
	}
	for _, path := range []string{saveTail(t, t.TempDir(), true, batches), replica} {
		code, stdout, stderr := skiff(t, "log", "dump", path, "-o", "json")
		var got []printedRecord
		for line := range strings.Lines(stdout) {
			var r printedRecord
			if err := json.Unmarshal([]byte(line), &r); err != nil {
				t.Fatal(err)
			}
			got = append(got, r)
		}
		if code != exit.CodeOK || !reflect.DeepEqual(got, want[1:]) {
			t.Errorf("%s: exit %d, %s%s", path, code, stderr, stdout)
		}
		const text = `2 1970-01-01T00:00:01Z key="k\x1b" value="\xff\x00" header "h"="v" header "n"=null` +
			"\n" + `3 1970-01-01T00:00:02Z key="" value=null` + "\n"
		if code, stdout, stderr := skiff(t, "log", "dump", path, "--from",
			"2", "--to", "3"); code != exit.CodeOK || stdout != text {
			t.Errorf("%s: exit %d, %s%s", path, code, stderr, stdout)
		}
	}
}

func TestLogDumpReportsADamagedTail(t *testing.T) {
	batches, _ := batchOfEachCodec(t)
	batches[len(batches)-1]++
	code, stdout, stderr := skiff(t, "log", "dump", saveTail(t, t.TempDir(), true, batches))
	if code != exit.CodeFailed || strings.Count(stdout, "\n") != 7 || !strings.Contains(stderr, "batch at offset 8") {
		t.Errorf("exit %d, %s%s", code, stderr, stdout)
	}
}

func TestPurgeDeletesRecordsThatWereGivenUpOnlyOnRequest(t *testing.T) {
	dir := strayed(t, true)
	givenUp, uncommitted := saveTail(t, filepath.Join(dir, stray.Dir),
		true, nil), saveTail(t, filepath.Join(dir, stray.Dir), false, nil)
	exists := func(path string) bool { _, err := os.Stat(path); return err == nil }
	if code, list, stderr := purge(t, dir, "--yes", "--topic", "orders"); code != exit.CodeOK ||
		!exists(givenUp) || exists(uncommitted) || !strings.Contains(stderr, "--given-up") {
		t.Fatalf("exit %d, %+v, %s", code, list, stderr)
	}
	if code, list, stderr := purge(t, dir, "--yes", "--given-up"); code != exit.CodeOK ||
		len(list) != 1 || exists(givenUp) {
		t.Fatalf("exit %d, %+v, %s", code, list, stderr)
	}
}

func TestLogDumpOfAReplicaWithoutFilesPrintsNothing(t *testing.T) {
	replica := filepath.Join(t.TempDir(), "AQIDAAAAAAAAAAAAAAAAAA-0")
	if err := os.Mkdir(replica, 0o700); err != nil {
		t.Fatal(err)
	}
	if code, stdout, stderr := skiff(t, "log", "dump", replica); code != exit.CodeOK || stdout != "" {
		t.Errorf("exit %d, %s%s", code, stderr, stdout)
	}
}
