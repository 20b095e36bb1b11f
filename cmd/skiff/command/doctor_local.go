package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/skiffmq/skiff/cmd/inspect"
	"github.com/skiffmq/skiff/cmd/localcluster"
)

// fetchLocalFixes asks `skiff up` for the state of its processes. If that fails, the general advice applies.
func (f *finder) fetchLocalFixes(ctx context.Context) inspect.LocalFixes {
	up, err := localcluster.NewClient(f.data)
	if err != nil {
		return inspect.LocalFixes{}
	}
	flags := ""
	if f.dataFlag() && f.data != dataDefault() {
		flags = " --data " + f.data
	}
	ctx, cancel := context.WithTimeout(ctx, f.timeout/10)
	defer cancel()
	nodes, err := up.List(ctx)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return inspect.LocalFixes{Cluster: fmt.Sprintf("start the cluster with `skiff up --data %s`", f.data)}
	}
	return localFixesOf(nodes, flags)
}

// localFixesOf appends flags to each command.
func localFixesOf(nodes []localcluster.Node, flags string) inspect.LocalFixes {
	fixes := inspect.LocalFixes{Nodes: map[int32]string{}, Exits: map[int32]string{}}
	for _, n := range nodes {
		switch {
		case n.State == localcluster.Paused:
			fixes.Nodes[n.ID] = fmt.Sprintf("run `skiff node resume %s%s`", n.Name, flags)
		case n.State == localcluster.Stopped:
			fixes.Nodes[n.ID] = fmt.Sprintf("start node %d with `skiff node restart %s%s`", n.ID, n.Name, flags)
		case n.State == localcluster.Failed || n.State == localcluster.Refused:
			fixes.Nodes[n.ID] = fmt.Sprintf("read %s, then start node %d with `skiff node restart %s%s`", n.Log, n.ID, n.Name, flags)
			fixes.Exits[n.ID] = n.ExitCause
		case n.Isolated:
			fixes.Nodes[n.ID] = fmt.Sprintf("run `skiff node heal %s%s`", n.Name, flags)
		}
		if n.Role == localcluster.Quorum && fixes.Cluster == "" {
			fixes.Cluster = fixes.Nodes[n.ID]
		}
	}
	return fixes
}
