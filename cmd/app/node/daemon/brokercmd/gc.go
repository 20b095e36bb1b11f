package brokercmd

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// gcHeadroomBytes is the amount of garbage that a broker with a heap of medium size may accumulate between collections.
const gcHeadroomBytes = 96 << 20

// tuneGC makes garbage collections rarer while the heap is small, unless GOGC is set. Records live in the page cache,
// so a broker's live heap is often only a few megabytes. Go's default then collects many times a second, which took up
// to 30 % of a busy broker's CPU time. A fixed GOGC=400 would waste gigabytes on a broker with large metadata. The soft
// memory limit still applies.
func tuneGC() {
	if os.Getenv("GOGC") == "" {
		adjustGC(0)
	}
}

// adjustGC sets GOGC for the current heap, and runs again after the next collection.
func adjustGC(previous int) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	percent := gcPercent(live[0].Value.Uint64())
	if percent != previous {
		debug.SetGCPercent(percent)
	}
	runtime.AddCleanup(new(*byte), adjustGC, percent)
}

// gcPercent returns GOGC for a live heap: 400 up to 24 MiB, Go's default of 100 at 96 MiB, and 40 above 192 MiB. A
// large heap is mostly idle state, such as transactional ids, and the default would double its memory.
func gcPercent(liveBytes uint64) int {
	return 10 * int(min(max(10*gcHeadroomBytes/max(liveBytes, 1), 4), 40))
}
