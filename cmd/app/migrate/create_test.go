package migrate

import (
	"testing"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

func TestACopyMayFillTheDisksTo80Percent(t *testing.T) {
	const gib = 1 << 30
	for _, c := range []struct {
		free, needed int64
		fits         bool
	}{{500, 600, true}, {500, 601, false}, {100, 20, true}, {100, 21, false}} {
		disk := &quorumv1.DirectoryHealth{TotalBytes: 1000 * gib, FreeBytes: c.free * gib}
		shared := &quorumv1.HealthReport{Health: &quorumv1.BrokerHealth{Directories: []*quorumv1.DirectoryHealth{disk, disk}}}
		if err := checkFits(c.needed*gib, map[int32]*quorumv1.HealthReport{1: shared, 2: shared}); (err == nil) != c.fits {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
