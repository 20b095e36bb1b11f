package session

import (
	"testing"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
)

func TestDoctorNamesTheCommandsOfALocalCluster(t *testing.T) {
	for state, want := range map[string]string{
		localcluster.Stopped: "restart", localcluster.Failed: "restart",
		localcluster.Paused: "resume", localcluster.Running: "heal",
	} {
		fixes := localFixesOf([]localcluster.Node{
			{Name: "x", ID: 103, Role: localcluster.Quorum, View: localcluster.View{State: state}, Isolated: true},
		}, []string{"--data", "d"})
		want := "skiff node " + want + " x --data d"
		if fixes.Nodes[103].Command.String() != want || fixes.Cluster.Fix != fixes.Nodes[103].Fix {
			t.Errorf("%s: got %+v, want %s for the node and the cluster", state, fixes, want)
		}
	}
}
