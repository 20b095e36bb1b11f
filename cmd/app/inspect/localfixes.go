package inspect

import "github.com/skiffmq/skiff/cmd/app/text/advice"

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
