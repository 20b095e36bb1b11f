package quorum

import (
	"errors"
	"path/filepath"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/transport"
)

// exitIfWrongCluster stops the node if it must have the wrong addresses or the wrong volume. That is the case when some
// voters respond from one other cluster, and the remaining voters are not a majority. If they still are, the mistake
// may be on the other nodes, so this one keeps running.
func (p *peers) exitIfWrongCluster(problems map[transport.PeerID]transport.Problem) {
	strangers := map[string]int{}
	voters := 0
	for _, peer := range p.raft.voters() {
		voters++
		var refused *transport.RefusedError
		if errors.As(problems[peer].Err, &refused) && refused.Result == transport.WrongCluster && p.book.IsGiven(refused.Address) {
			strangers[refused.Theirs.ClusterID]++
		}
	}
	for other, n := range strangers {
		if voters-n < voters/2+1 {
			p.fail(exit.Refused("correct the addresses of the other voters (--peer), or mount the volume that belongs to their cluster",
				"according to %s this node belongs to cluster %s, but %d of its %d voter addresses lead to cluster %s",
				filepath.Join(p.cfg.DataDir, identity.MetaFile), p.plan.ClusterID, n, voters, other))
		}
	}
}
