package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/skiffmq/skiff/cmd/localcluster"
)

// localFixes holds the commands that bring back the nodes of a cluster started by `skiff up`. It is the zero value for
// any other cluster.
type localFixes struct {
	// cluster is the advice if no quorum node answers.
	cluster string
	// nodes has the advice for each node that is stopped, paused or isolated, by node id.
	nodes map[int32]string
	// exits has the last log line of each node that has exited by itself.
	exits map[int32]string
}

// certificateExit returns a problem if a node has exited because of its certificate. It cannot report that to the quorum.
func (l localFixes) certificateExit(name string, id int32) *problem {
	if !strings.Contains(l.exits[id], "TLS of listener") {
		return nil
	}
	return newProblem(problemCertificate, "install a valid certificate of the cluster's CA (`skiff pki show` lists them); "+l.nodes[id], "%s has exited: %s", name, l.exits[id])
}

// fetchLocalFixes asks `skiff up` for the state of its processes. If that fails, the general advice applies.
func (f *finder) fetchLocalFixes(ctx context.Context) localFixes {
	if found, err := f.find(); err != nil || !found.local {
		return localFixes{}
	}
	up, err := localcluster.NewClient(f.data)
	if err != nil {
		return localFixes{}
	}
	flags := ""
	if f.dataFlag() {
		flags = " --data " + f.data
	}
	ctx, cancel := context.WithTimeout(ctx, f.timeout/10)
	defer cancel()
	nodes, err := up.List(ctx)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return localFixes{cluster: fmt.Sprintf("start the cluster with `skiff up --data %s`", f.data)}
	}
	return localFixesOf(nodes, flags)
}

// localFixesOf appends flags to each command.
func localFixesOf(nodes []localcluster.Node, flags string) localFixes {
	fixes := localFixes{nodes: map[int32]string{}, exits: map[int32]string{}}
	for _, n := range nodes {
		switch {
		case n.State == localcluster.Paused:
			fixes.nodes[n.ID] = fmt.Sprintf("run `skiff node resume %s%s`", n.Name, flags)
		case n.State == localcluster.Stopped:
			fixes.nodes[n.ID] = fmt.Sprintf("start node %d with `skiff node restart %s%s`", n.ID, n.Name, flags)
		case n.State == localcluster.Failed || n.State == localcluster.Refused:
			fixes.nodes[n.ID] = fmt.Sprintf("read %s, then start node %d with `skiff node restart %s%s`", n.Log, n.ID, n.Name, flags)
			fixes.exits[n.ID] = n.ExitCause
		case n.Isolated:
			fixes.nodes[n.ID] = fmt.Sprintf("run `skiff node heal %s%s`", n.Name, flags)
		}
		if n.Role == localcluster.Quorum && fixes.cluster == "" {
			fixes.cluster = fixes.nodes[n.ID]
		}
	}
	return fixes
}
