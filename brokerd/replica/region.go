package replica

import (
	"errors"
	"slices"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
)

// Region holds the records of a consumer's fetch in their file; see FetchRequest.KeepRegion.
type Region struct {
	*partlog.Region
	p            *Partition
	offset, next int64
}

// Send is like partlog.Region.Send.
// A read error has the same effect on the log directory as in a fetch, and is ErrStorage.
func (r *Region) Send(socket partlog.Socket, n int) error {
	err := r.Region.Send(socket, n)
	if errors.Is(err, partlog.ErrStorage) {
		return r.p.readFailed(r.offset, err)
	}
	return err
}

const (
	// lastRegionsMax covers the 64 MiB that librdkafka fetches ahead of its application, at 1 MiB per region.
	lastRegionsMax = 64
	// uncheckedMax limits the regions that wait for verifyUnchecked, and uncheckedRoundBytes ends one round of it.
	uncheckedMax        = 4 * lastRegionsMax
	uncheckedRoundBytes = 8 << 20
)

// uncheckedRegion is a region that was sent without a check of its checksums.
type uncheckedRegion struct {
	offsetRange
	id    fsm.PartitionID
	bytes int
}

// LastRegions remembers the last regions of a connection, because some consumers exit at a wrong checksum instead of
// retrying. The zero value is ready to use. It is not safe for concurrent use.
type LastRegions struct {
	repairs *repairs
	list    []uncheckedRegion
}

// Add remembers a region that is about to be sent.
func (l *LastRegions) Add(r *Region) {
	l.list = slices.Delete(l.list, 0, max(0, len(l.list)+1-lastRegionsMax))
	l.repairs, l.list = r.p.repairs, append(l.list, uncheckedRegion{offsetRange{r.offset, r.next}, r.p.id, r.Len()})
}

// Verify has the regions verified in the background, newest first. It does not block.
func (l *LastRegions) Verify() {
	for _, r := range slices.Backward(l.list) {
		select {
		case l.repairs.unchecked <- r:
			signal(l.repairs.wake)
		default: // a consumer that is stuck comes back
		}
	}
}

// verifyUnchecked verifies some regions of closed connections. Only repairs.run calls it.
func (r *repairs) verifyUnchecked() {
	for bytes := 0; bytes < uncheckedRoundBytes && len(r.unchecked) > 0; signal(r.wake) {
		region := <-r.unchecked
		if p, err := r.partitions.get(region.id); err == nil && !p.offline() {
			r.verify(p, region.offsetRange)
			bytes += region.bytes
		}
	}
}
