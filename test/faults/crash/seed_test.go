package crash_test

import (
	"context"
	"fmt"
	"os/exec"
	"testing"
	"time"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/test/faults/crash"
)

// Node n1 joins the quorum of n2, and is killed at each system call until it has the leader's metadata. After a restart
// the join must continue.
func TestJoinContinuesWhereverTheNewNodeIsKilled(t *testing.T) {
	var j *joining
	crash.Scenario{
		Prepare: func(t testing.TB, dir string) { j = newJoining(t, dir) },
		Command: func(dir string) *exec.Cmd { return process("node", dir, "n1") },
		Drive: func(ctx context.Context, t testing.TB, _ string) {
			t.Log("before the restart:", j.awaitMetadata(ctx))
		},
		Check: func(t testing.TB, dir string, at crash.Cut) {
			directory := startNode(t, dir, "n1").Status().DirectoryID
			if target, ok := j.leader.Image().QuorumVoter(101); ok && target.DirectoryID != directory {
				t.Fatalf("the node has lost its directory id %s", target.DirectoryID)
			}
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			err := j.awaitMetadata(ctx)
			if err == nil && at == (crash.Cut{}) { // the promotion takes seconds, and is an ordinary append
				_, err = j.tool.AwaitQuorumChange(ctx, 101, j.accepted, nil)
			}
			if err != nil {
				t.Error(err)
			}
		},
		Disk: "n1", Sample: []int{5, 7}, Patience: patience,
	}.Run(t)
}

// joining is the operator's side of a join.
type joining struct {
	leader *quorum.Node
	tool   *client.Client
	// accepted is nil until the controller has accepted the request, which is never repeated after that.
	accepted *quorumv1.ChangeQuorumResponse
}

func newJoining(t testing.TB, dir string) *joining {
	t.Helper()
	leader := startNode(t, dir, "n2")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if _, err := bootstrap.Init(ctx, []bootstrap.Voter{{NodeID: 102, Address: "n2:9093"}},
		bootstrap.Options{Dial: dialNodes(dir)}); err != nil {
		t.Fatal(err)
	}
	tool, err := client.New(client.Config{Controllers: []string{"n2:9093"}, Dial: dialNodes(dir)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tool.Close() })
	return &joining{leader: leader, tool: tool}
}

// awaitMetadata waits until the new node has the controller's image.
func (j *joining) awaitMetadata(ctx context.Context) error {
	for tick := time.Tick(20 * time.Millisecond); ; <-tick {
		if err := j.compare(ctx); err == nil || ctx.Err() != nil {
			return err
		}
	}
}

func (j *joining) compare(ctx context.Context) (err error) {
	if j.accepted == nil {
		req := &quorumv1.ChangeQuorumRequest{Change: quorumv1.QuorumChange_QUORUM_CHANGE_ADD, NodeId: 101, Address: "n1:9093"}
		if j.accepted, err = j.tool.ChangeQuorum(ctx, req); err != nil {
			return err
		}
	}
	want, err := j.tool.ActiveStatus(ctx)
	if err != nil {
		return err
	}
	got, err := j.tool.QuorumStatus(ctx, "n1:9093")
	if err == nil && string(got.GetDigest()) != string(want.GetDigest()) {
		return fmt.Errorf("the digests differ: %v", want.GetMembership())
	}
	return err
}
