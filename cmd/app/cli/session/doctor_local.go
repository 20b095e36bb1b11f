package session

import (
	"context"
	"errors"
	"os"
	"syscall"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
)

// fetchLocalFixes asks `skiff up` for the state of its processes. If that fails, the general advice applies.
func (s *Session) fetchLocalFixes(ctx context.Context) inspect.LocalFixes {
	up, err := localcluster.NewClient(s.Data)
	if err != nil {
		return inspect.LocalFixes{}
	}
	var flags []string
	if s.DataGiven() && s.Data != DataDefault() {
		flags = []string{"--data", s.Data}
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout/10)
	defer cancel()
	nodes, err := up.List(ctx)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return inspect.LocalFixes{Cluster: advice.Next("start the cluster with `skiff up --data %s`", s.Data)}
	}
	return localFixesOf(nodes, flags)
}

// localFixesOf appends flags to each command.
func localFixesOf(nodes []localcluster.Node, flags []string) inspect.LocalFixes {
	fixes := inspect.LocalFixes{Nodes: map[int32]advice.Step{}, Exits: map[int32]string{}}
	for _, n := range nodes {
		do := func(verb string) advice.Args { return append(advice.Args{"skiff", "node", verb, n.Name}, flags...) }
		switch {
		case n.State == localcluster.Paused:
			fixes.Nodes[n.ID] = advice.Next("run %s", do("resume"))
		case n.State == localcluster.Stopped:
			fixes.Nodes[n.ID] = advice.Next("start node %d with %s", n.ID, do("restart"))
		case n.State == localcluster.Failed || n.State == localcluster.Refused:
			fixes.Nodes[n.ID] = advice.Next("read %s, then start node %d with %s", n.Log, n.ID, do("restart"))
			fixes.Exits[n.ID] = n.ExitCause
		case n.Isolated:
			fixes.Nodes[n.ID] = advice.Next("run %s", do("heal"))
		}
		if n.Role == localcluster.Quorum && fixes.Cluster.Fix == "" {
			fixes.Cluster = fixes.Nodes[n.ID]
		}
	}
	return fixes
}
