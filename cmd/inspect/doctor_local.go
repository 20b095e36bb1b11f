package inspect

import (
	"strings"

	"github.com/skiffmq/skiff/cmd/advice"
	"github.com/skiffmq/skiff/cmd/inspect/finding"
)

// LocalFixes holds the commands that bring back the nodes of a cluster started by `skiff up`. It is the zero value for
// any other cluster.
type LocalFixes struct {
	// Cluster is the advice if no quorum node answers.
	Cluster advice.Step
	// Nodes has the advice for each node that is stopped, paused or isolated, by node id.
	Nodes map[int32]advice.Step
	// Exits has the last log line of each node that has exited by itself.
	Exits map[int32]string
}

// certificateExit returns a problem if a node has exited because of its certificate. It cannot report that to the quorum.
func (l LocalFixes) certificateExit(name string, id int32) *Finding {
	if !strings.Contains(l.Exits[id], "TLS of listener") {
		return nil
	}
	return finding.New(finding.Certificate, next("install a valid certificate of the cluster's CA (`skiff pki show` lists them); %s", l.Nodes[id]), "%s has exited: %s", name, l.Exits[id])
}
