package replica

import (
	"errors"

	"github.com/skiffmq/skiff/brokerd/partlog"
)

// Region holds the records of a consumer's fetch in their file; see FetchRequest.KeepRegion.
type Region struct {
	*partlog.Region
	p      *Partition
	offset int64
}

// Send is like partlog.Region.Send. A read error has the same effect on the log directory as in a fetch, and is ErrStorage.
func (r *Region) Send(socket partlog.Socket, n int) error {
	err := r.Region.Send(socket, n)
	if errors.Is(err, partlog.ErrStorage) {
		return r.p.readFailed(r.offset, err)
	}
	return err
}
