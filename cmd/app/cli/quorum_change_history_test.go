package cli

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// slowDown replaces a node by a server without Raft. It returns the node's last status, and fails other calls after delay.
func slowDown(t *testing.T, c *quorumtest.Cluster, n *quorumtest.Node, delay time.Duration) {
	t.Helper()
	tool := c.Client()
	defer tool.Close()
	last, err := tool.QuorumStatus(t.Context(), n.Addr)
	if err != nil {
		t.Fatal(err)
	}
	c.Crash(n)
	listener, err := c.Net.Host(n.Name).Listen(n.Port)
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(stream); method == quorumv1.QuorumService_Status_FullMethodName {
			return stream.SendMsg(last)
		}
		select {
		case <-time.After(delay):
		case <-stream.Context().Done():
		}
		return fmt.Errorf("%s is too slow", n.Name)
	}))
	t.Cleanup(server.Stop)
	go server.Serve(listener) //nolint:errcheck // it returns when the test stops it
}

// The old voter has failed, so the new node votes before it has the history. The command must wait for both.
func TestReplaceWaitsForTheHistoryAfterTheVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const delay = 20 * time.Second
		c := quorumtest.New(t, 3, nil)
		c.AwaitSame()
		f, old := finderOf(c), c.Others(c.Active())[0]
		slowDown(t, c, old, delay)
		n, start := c.Add(old.ID), time.Now()
		expectExit(t, f.quorumReplace(), fmt.Sprintf("%d@%s", n.ID, n.Addr), exit.CodeOK, "it votes, and is still copying the history")
		if took := time.Since(start); took < delay || took > 2*delay {
			t.Errorf("the command took %s of virtual time, want a little more than %s", took, delay)
		}
	})
}
