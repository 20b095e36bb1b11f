package quorum_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// A node must exit if its data directory is deleted, moved or partly deleted. This applies to leaders, followers and
// uninitialised nodes.
func TestNodeWithoutItsDirectoryEnds(t *testing.T) {
	t.Parallel()
	takeAway := map[string]func(n *quorumtest.Node) error{
		"deleted": func(n *quorumtest.Node) error { return os.RemoveAll(n.Dir) },
		"moved":   func(n *quorumtest.Node) error { return os.Rename(n.Dir, n.Dir+".lost") },
		"the store deleted": func(n *quorumtest.Node) error {
			return os.Remove(filepath.Join(n.Dir, "raft", "raft.db"))
		},
	}
	for name, take := range takeAway {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := quorumtest.New(t, 3, nil)
				c.AwaitSame()
				leader := c.Active()
				for _, n := range []*quorumtest.Node{c.Others(leader)[0], leader} {
					checkEndsWithoutDirectory(t, c, n, take)
				}
			})
		})
	}
	t.Run("not initialised", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			c := quorumtest.Start(t, 1, nil)
			checkEndsWithoutDirectory(t, c, c.Nodes[0], takeAway["deleted"])
		})
	})
}

func checkEndsWithoutDirectory(t *testing.T, c *quorumtest.Cluster, n *quorumtest.Node, take func(*quorumtest.Node) error) {
	t.Helper()
	if err := take(n); err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	var stop *exit.Error
	if err := c.Ended(n); !errors.As(err, &stop) || stop.Code != exit.CodeBroken || !strings.Contains(stop.Cause, n.Dir) {
		t.Fatalf("%s ended with %v, want exit code 70 and the directory", n.Name, err)
	}
	if took := time.Since(start); took > 5*time.Second {
		t.Errorf("%s ended after %s", n.Name, took)
	}
}
