package partlog_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

const sentAttribute = "user.skiff.sent"

// realLog is a log in real files, because only the kernel shares pages with a socket.
type realLog struct {
	*txnLog
	t    *testing.T
	path string
}

func newRealLog(t *testing.T, fsys vfs.FS) *realLog {
	t.Helper()
	x := &realLog{txnLog: &txnLog{
		t: t, now: clock, epochs: map[int64]int16{}, opts: options(fsys),
	}, t: t, path: filepath.Join(t.TempDir(), "topic-0")}
	if err := unix.Setxattr(filepath.Dir(x.path), "user.test", []byte{1}, 0); err != nil {
		t.Skipf("the file system of TMPDIR has no extended attributes: %v", err)
	}
	x.open()
	t.Cleanup(func() { _ = x.l.Abandon() }) // fails if the test has closed the log
	return x
}

func (x *realLog) open() {
	x.t.Helper()
	var err error
	x.l, err = partlog.Open(x.path, x.opts)
	x.must(err)
}

// fill appends n batches of about 5 KB with the given letter.
func (x *realLog) fill(n int, letter string) {
	x.t.Helper()
	for range n {
		x.write(-1, strings.Repeat(letter, 5000))
	}
}

func (x *realLog) delete() { x.must(errors.Join(x.l.Close(), os.RemoveAll(x.path))) }

func (x *realLog) firstFile() string { return filepath.Join(x.path, "00000000000000000000.log") }

// region returns the batches below upTo as a region, and a copy of them.
func (x *realLog) region(upTo int64) (*partlog.Region, []byte) {
	x.t.Helper()
	copied, err := x.l.Read(0, everything, upTo, true)
	x.must(err)
	info, err := x.l.ReadWith(partlog.ReadRequest{MaxBytes: everything, UpTo: upTo, AllowRegion: true})
	if x.must(err); info.Region == nil {
		x.t.Fatalf("got %d bytes in memory, want a region", len(info.Records))
	}
	return info.Region, copied.Records
}

// socketPair returns both ends of a TCP connection that buffers at least 100 KB.
func socketPair(t *testing.T) (sender, receiver *net.TCPConn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if receiver, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err == nil {
		sender, err = l.AcceptTCP()
	}
	if err == nil {
		err = sender.SetWriteBuffer(200 << 10)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = sender.Close(), receiver.Close() })
	return sender, receiver
}

// transfer sends a region, closes it, and returns what has arrived.
func transfer(region *partlog.Region, sender, receiver *net.TCPConn) ([]byte, error) {
	defer region.Close()
	got, received := make([]byte, region.Len()), make(chan error, 1)
	go func() {
		_, err := io.ReadFull(receiver, got)
		received <- err
	}()
	if err := region.Send(sender, math.MaxInt32); err != nil {
		return nil, err
	}
	return got, <-received
}

// The consumer has not read the first half of a region, and the second half is not sent yet. I33 holds for both.
func TestNoChangeOfTheLogReachesAStalledConsumer(t *testing.T) {
	truncate := func(x *realLog) { x.must(x.l.TruncateTo(3)) }
	for name, change := range map[string]func(x *realLog){
		"truncation":                       truncate,
		"truncation of a sealed segment":   func(x *realLog) { x.seal(); x.retain(); truncate(x) },
		"truncation of everything":         func(x *realLog) { x.must(x.l.TruncateTo(0)) },
		"truncation above the region":      func(x *realLog) { x.must(x.l.TruncateTo(12)) },
		"truncation after a kill":          func(x *realLog) { x.must(x.l.Abandon()); x.open(); truncate(x) },
		"truncation after a clean restart": func(x *realLog) { x.must(x.l.Close()); x.open(); truncate(x) },
		"truncation after a shorter read": func(x *realLog) {
			x.must(x.l.Abandon())
			x.open()
			shorter, _ := x.region(7)
			shorter.Close()
			x.must(x.l.TruncateTo(7))
		},
		"a new start":   func(x *realLog) { x.must(x.l.TruncateFullyAndStartAt(0)) },
		"DeleteRecords": func(x *realLog) { x.seal(); x.must(x.l.SetStartOffset(15)); x.retain() },
		"compaction":    func(x *realLog) { x.clean() },
		"deletion":      func(x *realLog) { x.delete(); x.open() },
	} {
		t.Run(name, func(t *testing.T) {
			x := newRealLog(t, vfs.OSFS{})
			x.fill(14, "a")
			region, want := x.region(12)
			sender, receiver := socketPair(t)
			x.must(region.Send(sender, len(want)*3/4))
			change(x)
			x.fill(14, "b")
			x.must(region.Send(sender, len(want)))
			region.Close()
			x.must(sender.Close())
			if got, err := io.ReadAll(receiver); err != nil || !bytes.Equal(got, want) {
				t.Errorf("I33: got %d bytes with %d of the later records and %d zeros, want %d bytes with %d zeros: %v",
					len(got), bytes.Count(got, []byte("b")), bytes.Count(got, []byte{0}), len(want), bytes.Count(want, []byte{0}), err)
			}
			before := readAll(t, x.l)
			x.must(x.l.Abandon())
			if x.open(); !equalBatches(readAll(t, x.l), before) {
				t.Errorf("the log had %s before it was opened again", describe(before))
			}
		})
	}
}

func TestRecoveryDoesNotChangeWhatAKilledProcessHasSent(t *testing.T) {
	x := newRealLog(t, vfs.OSFS{})
	x.fill(12, "a")
	region, want := x.region(12)
	sender, receiver := socketPair(t)
	x.must(region.Send(sender, len(want)))
	region.Close()
	x.must(errors.Join(sender.Close(), x.l.Abandon()))
	const damaged = 17_000 // in the batch at offset 3
	file, err := os.OpenFile(x.firstFile(), os.O_WRONLY, 0)
	x.must(err)
	want[damaged] = '!'
	_, err = file.WriteAt(want[damaged:damaged+1], damaged)
	x.must(errors.Join(err, file.Close()))
	if x.open(); x.l.EndOffset() != 3 {
		t.Fatalf("recovery has cut the log at offset %d, want 3", x.l.EndOffset())
	}
	x.fill(9, "b")
	if got, err := io.ReadAll(receiver); err != nil || !bytes.Equal(got, want) {
		t.Errorf("I33: got %d bytes with %d of the later records: %v", len(got), bytes.Count(got, []byte("b")), err)
	}
	if got := readAll(t, x.l); len(got) != 12 || !bytes.HasPrefix(want, bytes.Join(got[:3], nil)) {
		t.Errorf("the log has %s", describe(got))
	}
}

// Truncations and region reads run at the same time. Each round has its own letter, so a batch that was changed fails
// its checksum.
func TestRegionsDuringTruncations(t *testing.T) {
	x := newRealLog(t, vfs.OSFS{})
	x.fill(12, "a")
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 2 {
		sender, receiver := socketPair(t)
		readers.Go(func() {
			for last := false; !last; {
				select {
				case <-done:
					last = true
				default:
				}
				info, err := x.l.ReadWith(partlog.ReadRequest{MaxBytes: everything, UpTo: math.MaxInt64, AllowRegion: true})
				if err == nil && info.Region != nil {
					info.Records, err = transfer(info.Region, sender, receiver)
				}
				if err = errors.Join(err, checkBatches(info.Records)); err != nil {
					t.Errorf("I33: %v", err)
					return
				}
			}
		})
	}
	for round := range 40 {
		x.must(x.l.TruncateTo(7))
		x.fill(5, string(rune('a'+round%26)))
	}
	close(done)
	readers.Wait()
}

func TestOnlyATruncationOfSentBytesCopiesTheSegment(t *testing.T) {
	x := newRealLog(t, vfs.OSFS{})
	x.fill(14, "a")
	copies := func(offset int64) bool {
		before, err := os.Stat(x.firstFile())
		x.must(errors.Join(err, x.l.TruncateTo(offset)))
		after, err := os.Stat(x.firstFile())
		x.must(err)
		return !os.SameFile(before, after)
	}
	send := func(upTo int64) {
		region, _ := x.region(upTo)
		region.Close()
	}
	send(12)
	x.must(x.l.Abandon())
	if x.open(); copies(12) {
		t.Error("a truncation at the high watermark has copied the segment")
	}
	if !copies(11) || copies(10) {
		t.Error("want one copy for the first truncation below the high watermark, and none for the next")
	}
	send(10)
	x.must(unix.Setxattr(x.firstFile(), sentAttribute,
		binary.BigEndian.AppendUint64([]byte("old boot"), everything), unix.XATTR_REPLACE))
	if copies(9) {
		t.Error("a mark from before the machine's restart has caused a copy")
	}
}

func TestARegionHasTheBatchesOfAnOrdinaryRead(t *testing.T) {
	x, rnd := newRealLog(t, vfs.OSFS{}), rand.New(rand.NewPCG(1, 2))
	x.l.SetSegmentBytes(400 << 10)
	for range 400 {
		id := rnd.Int64N(4) - 1
		x.write(id, strings.Repeat("k", 1<<rnd.IntN(15)), "second")
		if id >= 0 && rnd.IntN(3) == 0 {
			x.end(id, rnd.IntN(2) == 0)
		}
	}
	x.retain() // moves the indexes of the sealed segments to their files
	sender, receiver := socketPair(t)
	regions, aborted, end := 0, 0, x.l.EndOffset()
	for range 500 {
		r := partlog.ReadRequest{Offset: rnd.Int64N(end), MaxBytes: rnd.IntN(200 << 10), MinOneBatch: rnd.IntN(2) == 0, ListAborted: true}
		r.UpTo = r.Offset + rnd.Int64N(200)
		want, err := x.l.ReadWith(r)
		x.must(err)
		r.AllowRegion = true
		got, err := x.l.ReadWith(r)
		if x.must(err); (got.Region != nil) != (len(want.Records) >= partlog.RegionBytesMin) {
			t.Fatalf("%+v: a region of %d bytes for %d bytes of batches", r, got.Region.Len(), len(want.Records))
		}
		if got.Region != nil {
			got.Records, err = transfer(got.Region, sender, receiver)
			x.must(err)
			regions, aborted = regions+1, aborted+len(got.Aborted)
		}
		if !bytes.Equal(got.Records, want.Records) ||
			got.FirstOffset != want.FirstOffset || got.NextOffset != want.NextOffset ||
			want.Aborted != nil && !slices.Equal(got.Aborted, want.Aborted) {
			t.Fatalf("%+v: got %d bytes from %d to %d with %v, want %d from %d to %d with %v",
				r, len(got.Records), got.FirstOffset, got.NextOffset, got.Aborted,
				len(want.Records), want.FirstOffset, want.NextOffset, want.Aborted)
		}
	}
	if regions < 100 || aborted < 100 {
		t.Errorf("only %d regions with %d aborted transactions were compared", regions, aborted)
	}
}

// wantCopy checks that a read which allows a region returns its batches in memory.
func (x *realLog) wantCopy(why string) []byte {
	x.t.Helper()
	info, err := x.l.ReadWith(partlog.ReadRequest{MaxBytes: everything, UpTo: math.MaxInt64, SkipEmpty: true, AllowRegion: true})
	if x.must(err); info.Region != nil || len(info.Records) < partlog.RegionBytesMin {
		x.t.Fatalf("%s: got a region of %d bytes and %d bytes in memory", why, info.Region.Len(), len(info.Records))
	}
	return info.Records
}

func TestOpenRegionsAreLimited(t *testing.T) {
	x := newRealLog(t, vfs.OSFS{})
	x.fill(8, "a")
	var regions []*partlog.Region
	for range 4 { // half of the file budget
		region, _ := x.region(8)
		regions = append(regions, region)
	}
	x.wantCopy("I20: above the limit")
	regions[0].Close()
	regions[0], _ = x.region(8)
	x.delete()
	for _, region := range regions {
		region.Close()
	}
	if open := x.opts.Files.Open(); open != 0 {
		t.Errorf("%d files of a deleted log are open", open)
	}
}

func TestCompactedBatchesAreNotSentAsARegion(t *testing.T) {
	x := newRealLog(t, vfs.OSFS{})
	for _, letter := range "abcdefgh" {
		x.fill(1, string(letter))
		x.write(-1, "replaced")
	}
	x.clean()
	x.wantCopy("the segment has empty batches")
}

// refusingFS has files on which one call of a SendableFile fails.
type refusingFS struct {
	vfs.OSFS
	mark, send error
}

type refusingFile struct {
	vfs.SendableFile
	fs refusingFS
}

func (r refusingFS) Open(name string, create bool) (vfs.File, error) {
	file, err := r.OSFS.Open(name, create)
	if err != nil {
		return nil, err
	}
	return refusingFile{file.(vfs.SendableFile), r}, nil
}

func (f refusingFile) MarkSent(mark int64) error {
	if f.fs.mark != nil {
		return f.fs.mark
	}
	return f.SendableFile.MarkSent(mark)
}

func (f refusingFile) SendTo(syscall.RawConn, int64, int) (int, error) { return 0, f.fs.send }

func TestAFileThatCannotBeMarkedHasNoRegions(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.ENOTSUP, syscall.ENOSPC} {
		x := newRealLog(t, refusingFS{mark: errno})
		x.fill(8, "a")
		x.wantCopy("I33: " + errno.Error())
	}
}

func TestOnlyTheErrorsOfTheFileAreStorageErrors(t *testing.T) {
	for name, tt := range map[string]struct {
		fsys            vfs.FS
		before          func(x *realLog, sender *net.TCPConn)
		failed, storage bool
	}{
		"no sendfile":   {fsys: refusingFS{send: syscall.EINVAL}},
		"I/O error":     {fsys: refusingFS{send: syscall.EIO}, failed: true, storage: true},
		"short file":    {vfs.OSFS{}, func(x *realLog, _ *net.TCPConn) { x.must(os.Truncate(x.firstFile(), 20_000)) }, true, true},
		"closed socket": {vfs.OSFS{}, func(x *realLog, sender *net.TCPConn) { x.must(sender.CloseWrite()) }, true, false},
		"deadline":      {vfs.OSFS{}, func(x *realLog, sender *net.TCPConn) { x.must(sender.SetWriteDeadline(clock)) }, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			x := newRealLog(t, tt.fsys)
			x.fill(60, "a")
			region, want := x.region(60)
			sender, receiver := socketPair(t)
			if tt.before != nil {
				tt.before(x, sender)
			}
			got, err := transfer(region, sender, receiver)
			if (err != nil) != tt.failed || errors.Is(err, partlog.ErrStorage) != tt.storage ||
				err == nil && !bytes.Equal(got, want) {
				t.Errorf("got %d of %d bytes and the error %v", len(got), len(want), err)
			}
		})
	}
}

// checkBatches returns an error unless records consists of whole batches with valid checksums.
func checkBatches(records []byte) error {
	for batch, err := range recordbatch.Split(records) {
		if err == nil {
			_, err = recordbatch.Validate(batch, recordbatch.Limits{MaxBytes: everything})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func TestAWrongOffsetOrEpochInsideARegionIsNotSent(t *testing.T) {
	for _, size := range []int{500, 5000} {
		for _, position := range []int{6, 11, 15} { // base offset, length, leader epoch
			x := newRealLog(t, vfs.OSFS{})
			for range 100 {
				x.write(-1, strings.Repeat("a", size))
			}
			region, content := x.region(100)
			region.Close()
			content[len(readUpTo(x, 70))+position] ^= 4
			x.must(os.WriteFile(x.firstFile(), content, 0o600))
			if got := x.wantCopy("a header is damaged"); !bytes.Equal(got, readUpTo(x, 70)) {
				t.Errorf("size %d, byte %d: got %d bytes, want the batches before the damage", size, position, len(got))
			}
			_, err := x.l.ReadWith(partlog.ReadRequest{Offset: 70, MaxBytes: everything, UpTo: 100, AllowRegion: true})
			if !errors.Is(err, partlog.ErrCorruptBatch) {
				t.Errorf("size %d, byte %d: the read of the damaged batch returns %v", size, position, err)
			}
		}
	}
}

func readUpTo(x *realLog, upTo int64) []byte {
	info, err := x.l.Read(0, everything, upTo, true)
	x.must(err)
	return info.Records
}
