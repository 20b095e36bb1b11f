package partlog_test

import (
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// dump returns one line for each file of the log: its name and its content in hexadecimal.
func dump(t *testing.T, fsys vfs.FS) string {
	t.Helper()
	names, err := fsys.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for _, name := range names {
		fmt.Fprintf(&out, "%s %x\n", name, get(t, fsys, name))
	}
	return out.String()
}

// golden compares the files of a closed log with a golden file, and returns a disk with the golden content. Never
// change a golden file after a release: data directories with that content exist.
func golden(t *testing.T, fsys vfs.FS, name string) vfs.FS {
	t.Helper()
	want, err := os.ReadFile("testdata/golden/" + name)
	if got := dump(t, fsys); err != nil || got != string(want) {
		t.Fatalf("the files differ from %s (%v):\n%s", name, err, got)
	}
	disk := newDisk()
	for line := range strings.Lines(string(want)) {
		file, content, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		raw, err := hex.DecodeString(content)
		if err != nil {
			t.Fatal(err)
		}
		put(t, disk, file, raw)
	}
	return disk
}

func TestALogWithoutTransactionsKeepsItsFormats(t *testing.T) {
	opts := options(newDisk())
	opts.SegmentBytes, opts.IndexIntervalBytes = 250, 100
	l := mustOpen(t, opts)
	batch := func(i int32) []byte {
		return batchOf(t, 1, 4, clock.UnixMilli()+int64(i), &recordbatch.Producer{ID: 5, Epoch: 1, BaseSequence: i})
	}
	for i := range int32(5) {
		mustAppend(t, l, batch(i), i/2)
	}
	if _, err := l.Retain(partlog.RetentionPolicy{Bytes: -1, Age: -1}, clock); err != nil {
		t.Fatal(err)
	}
	want := readAll(t, l)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	opts.FS = golden(t, opts.FS, "idempotent.txt")
	l = mustOpen(t, opts)
	retry := mustAppend(t, l, batch(2), 2)
	if l.Recovered().Unclean || !retry.Duplicate || !equalBatches(readAll(t, l), want) {
		t.Errorf("%s; the retry gives %+v; the log has %s", l.Recovered(), retry, describe(readAll(t, l)))
	}
}

func TestALogWithTransactionsKeepsItsFormats(t *testing.T) {
	x := newTxnLog(t)
	x.write(1, "a")
	x.write(2, "b")
	x.end(1, abort)
	x.seal()
	x.end(2, commit)
	x.write(1, "c")
	x.end(1, abort)
	x.write(2, "d")
	x.retain()
	if err := x.l.Close(); err != nil {
		t.Fatal(err)
	}
	x.opts.FS = golden(t, x.disk, "transactional.txt")
	x.l = mustOpen(t, x.opts)
	x.wantCommitted("b=1 end=3")
	count, oldest := x.l.OpenTransactions()
	if count != 1 || oldest != (partlog.OpenTxn{ProducerID: 2, FirstOffset: 7, Started: clock}) {
		t.Errorf("%d transactions are open, the oldest is %+v", count, oldest)
	}
}
