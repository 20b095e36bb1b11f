package brokers

import (
	"path/filepath"
	"time"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/internal/exit"
)

// purgeTails returns the tails that match the flags. With --yes it also deletes them. Records that were given up need
// --given-up, so that a purge to free space cannot delete their only copy.
func (p *purging) purgeTails(store *stray.Store) ([]strayReplica, error) {
	tails, err := store.Tails()
	if err != nil {
		return nil, exit.Failed("", "%v", err)
	}
	var list []strayReplica
	for _, t := range tails {
		age := time.Since(t.Counted)
		if p.givenUp && !t.GivenUp || !p.selects(age, t.Topic, t.ID.Topic.String()) {
			continue
		}
		r := strayReplica{
			Stray: filepath.Base(t.Path), Topic: t.Topic, Since: t.Since.UTC().Format(time.RFC3339), AgeMs: age.Milliseconds(),
			Bytes: t.Bytes, End: t.Last + 1, GivenUp: t.GivenUp, Damaged: t.LeaderEpoch == stray.CutByRecovery && !t.GivenUp,
		}
		if p.yes && p.givenUp == t.GivenUp && (p.damaged || !r.Damaged) {
			if err := store.RemoveTail(t); err != nil {
				return nil, exit.Failed("check the disk and repeat the command", "%v", err)
			}
			r.Removed = true
		}
		list = append(list, r)
	}
	return list, nil
}
