package partlog_test

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// sixteenKiB is a batch of 16 records of 1000 bytes.
func sixteenKiB(b *testing.B) []byte { return batchOf(b, 16, 1000, clock.UnixMilli(), nil) }

func benchLog(b *testing.B) *partlog.Log {
	b.Helper()
	l, err := partlog.Open(b.TempDir()+"/p", partlog.Options{})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := l.Abandon(); err != nil {
			b.Error(err)
		}
	})
	return l
}

func benchAppend(b *testing.B, l *partlog.Log, batch []byte) {
	b.Helper()
	if _, err := l.Append(batch, 0, partlog.AppendOptions{LogAppendTimeMs: -1}); err != nil {
		b.Fatal(err)
	}
}

func BenchmarkAppend16KiB(b *testing.B) {
	l, batch := benchLog(b), sixteenKiB(b)
	b.SetBytes(int64(len(batch)))
	b.ReportAllocs()
	for b.Loop() {
		benchAppend(b, l, batch)
	}
}

func BenchmarkAppendFlushed16KiB(b *testing.B) {
	l, batch := benchLog(b), sixteenKiB(b)
	b.SetBytes(int64(len(batch)))
	for b.Loop() {
		benchAppend(b, l, batch)
		wantError(b, l.Flush(), nil)
	}
}

// BenchmarkAppendFlushedTogether has 16 appends waiting at a time.
func BenchmarkAppendFlushedTogether(b *testing.B) {
	l := benchLog(b)
	b.SetBytes(int64(len(sixteenKiB(b))))
	b.SetParallelism(16)
	b.RunParallel(func(pb *testing.PB) {
		for batch := sixteenKiB(b); pb.Next(); {
			_, err := l.Append(batch, 0, partlog.AppendOptions{LogAppendTimeMs: -1})
			if err := errors.Join(err, l.Flush()); err != nil {
				b.Error(err)
				return
			}
		}
	})
}

func BenchmarkRead(b *testing.B) {
	for _, size := range []int{16 << 10, 1 << 20} {
		for name, sealed := range map[string]bool{"active": false, "sealed": true} {
			b.Run(fmt.Sprintf("%d KiB of the %s segment", size>>10, name), func(b *testing.B) { benchRead(b, size, sealed) })
		}
	}
}

func benchRead(b *testing.B, size int, sealed bool) {
	l, batch := benchLog(b), sixteenKiB(b)
	const batches = 4096
	for range batches {
		benchAppend(b, l, batch)
	}
	if sealed {
		l.SetSegmentBytes(1)
		benchAppend(b, l, batch)
		if _, err := l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: -1}, clock); err != nil {
			b.Fatal(err)
		}
	}
	b.SetBytes(int64(size))
	b.ReportAllocs()
	offset := int64(0)
	for b.Loop() {
		info, err := l.Read(offset, size, math.MaxInt64, true)
		if err != nil {
			b.Fatal(err)
		}
		if offset = info.NextOffset; offset >= 16*(batches-64) {
			offset = 0
		}
	}
}

// BenchmarkRecover opens a log of 64 MiB that was killed.
func BenchmarkRecover(b *testing.B) {
	dir := b.TempDir() + "/p"
	l, err := partlog.Open(dir, partlog.Options{})
	if err != nil {
		b.Fatal(err)
	}
	batch := sixteenKiB(b)
	for range 4096 {
		benchAppend(b, l, batch)
	}
	b.SetBytes(l.SizeBytes())
	for b.Loop() {
		again, err := partlog.Open(dir, partlog.Options{})
		if err != nil || again.EndOffset() != l.EndOffset() {
			b.Fatal(err)
		}
	}
}

// BenchmarkManyLogs reports what each step in the life of a broker costs for one of 5,000 logs.
func BenchmarkManyLogs(b *testing.B) {
	for _, valueBytes := range []int{100, 10_000} {
		b.Run(fmt.Sprint(valueBytes, " bytes"), func(b *testing.B) {
			for b.Loop() {
				benchManyLogs(b, valueBytes)
			}
		})
	}
}

func benchManyLogs(b *testing.B, valueBytes int) {
	root, logs := b.TempDir(), make([]*partlog.Log, 5000)
	step := func(name string, do func(i int) error) {
		began := time.Now()
		for i := range logs {
			wantError(b, do(i), nil)
		}
		b.ReportMetric(float64(time.Since(began).Microseconds())/float64(len(logs)), name+"-µs")
	}
	open := func(i int) (err error) {
		logs[i], err = partlog.Open(fmt.Sprintf("%s/AQIDAAAAAAAAAAAAAAAAAA-%d", root, i), partlog.Options{})
		return err
	}
	write := func(i int) error {
		producer := &recordbatch.Producer{ID: 1, BaseSequence: int32(logs[i].EndOffset())}
		_, err := logs[i].Append(batchOf(b, 1, valueBytes, 1, producer), int32(logs[i].EndOffset()), partlog.AppendOptions{})
		return err
	}
	stop := func(i int) error {
		if i == 0 {
			partlog.PrepareClose(logs, 1)
		}
		return logs[i].Close()
	}
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / float64(len(logs))
	}
	before := heap()
	step("1-create", open)
	b.ReportMetric(heap()-before, "new-B")
	step("2-append", write)
	step("3-stop", stop)
	step("4-start", open)
	b.ReportMetric(heap()-before, "used-B")
	step("5-append", write)
	for _, l := range logs {
		wantError(b, l.Abandon(), nil)
	}
	step("6-recover", open)
	step("7-stop", stop)
}
