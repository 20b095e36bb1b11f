package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/test/bench/measure"
)

// statusClient does not reuse connections, because they break when a node restarts.
var statusClient = &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

// Eventually retries check until it returns nil. On a timeout it fails the test with the last error.
func Eventually(t testing.TB, within time.Duration, what string, check func() error) {
	t.Helper()
	deadline := time.NewTimer(within)
	defer deadline.Stop()
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		err := check()
		if err == nil {
			return
		}
		select {
		case <-deadline.C:
			t.Fatalf("%s: not within %v: %v", what, within, err)
		case <-ticker.C:
		}
	}
}

// Nodes returns the current state of all nodes.
func (c *Cluster) Nodes() []localcluster.Node {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), verbTimeout)
	defer cancel()
	nodes, err := c.client.List(ctx)
	if err != nil {
		c.t.Fatal(err)
	}
	return nodes
}

// Node returns the current state of one node.
func (c *Cluster) Node(name string) localcluster.Node {
	c.t.Helper()
	for _, n := range c.Nodes() {
		if n.Name == name {
			return n
		}
	}
	c.t.Fatalf("no node is called %s", name)
	return localcluster.Node{}
}

// Kill sends SIGKILL to a node, after checking its pid with its admin server.
func (c *Cluster) Kill(name string) { c.t.Helper(); c.verb(name, localcluster.Kill) }

// StopNode stops a node cleanly.
func (c *Cluster) StopNode(name string) { c.t.Helper(); c.verb(name, localcluster.Stop) }

// Pause freezes a node.
func (c *Cluster) Pause(name string) { c.t.Helper(); c.verb(name, localcluster.Pause) }

// Resume continues a paused node.
func (c *Cluster) Resume(name string) { c.t.Helper(); c.verb(name, localcluster.Resume) }

// StartNode starts a node again and does not wait until it is ready.
func (c *Cluster) StartNode(name string) { c.t.Helper(); c.verb(name, localcluster.Restart) }

// Restart starts a node again and waits until it is ready.
func (c *Cluster) Restart(name string) {
	c.t.Helper()
	c.StartNode(name)
	c.AwaitReady(name)
}

func (c *Cluster) verb(name, verb string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), verbTimeout)
	defer cancel()
	if _, err := c.client.Do(ctx, name, verb, false); err != nil {
		c.t.Fatalf("%s %s: %v", verb, name, err)
	}
}

// Status asks a node for its /status.
func (c *Cluster) Status(name string) (daemon.Status, error) {
	c.t.Helper()
	n := c.fromReady(name)
	var status daemon.Status
	response, err := statusClient.Get("http://" + n.Admin + "/status")
	if err != nil {
		return status, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 1<<20))
	if err != nil {
		return status, err
	}
	if response.StatusCode != http.StatusOK {
		return status, fmt.Errorf("%s: %s: %s", name, response.Status, body)
	}
	return status, json.Unmarshal(body, &status)
}

// fromReady finds a node in the ready file: its addresses never change.
func (c *Cluster) fromReady(name string) localcluster.Node {
	c.t.Helper()
	for _, n := range c.ready.Nodes {
		if n.Name == name {
			return n
		}
	}
	c.t.Fatalf("no node is called %s", name)
	return localcluster.Node{}
}

// AwaitReady waits until the node's newest process reports that it is ready.
func (c *Cluster) AwaitReady(name string) {
	c.t.Helper()
	Eventually(c.t, readyTimeout, name+" is ready", func() error {
		status, err := c.Status(name)
		if err != nil {
			return err
		}
		if pid := c.Node(name).PID; status.PID != pid {
			return fmt.Errorf("answered by pid %d, not %d", status.PID, pid)
		}
		if !status.Ready {
			return errors.New(status.NotReadyReason)
		}
		return nil
	})
}

// ActiveController waits until exactly one quorum node is active, and returns its name.
func (c *Cluster) ActiveController() string {
	c.t.Helper()
	active := ""
	Eventually(c.t, readyTimeout, "one controller is active", func() error {
		active = ""
		var found error
		for _, n := range c.ready.Nodes {
			if n.Role != localcluster.Quorum {
				continue
			}
			status, err := c.Status(n.Name)
			if err != nil || status.QuorumStatus == nil || !status.Active {
				continue
			}
			if active != "" {
				found = fmt.Errorf("%s and %s say that they are active", active, n.Name)
			}
			active = n.Name
		}
		if found == nil && active == "" {
			found = errors.New("none is active")
		}
		return found
	})
	return active
}

// BrokerNode is the name of the broker with an id.
func (c *Cluster) BrokerNode(id int32) string {
	c.t.Helper()
	for _, n := range c.ready.Nodes {
		if n.Role == localcluster.Broker && n.ID == id {
			return n.Name
		}
	}
	c.t.Fatalf("there is no broker %d", id)
	return ""
}

// AwaitAgreement waits until all nodes report one lineage, metadata offset and digest (I1), and returns that status.
func (c *Cluster) AwaitAgreement(within time.Duration) daemon.Status {
	c.t.Helper()
	var agreed daemon.Status
	Eventually(c.t, within, "all nodes agree on the metadata", func() (err error) {
		agreed, err = c.Agreement()
		return err
	})
	return agreed
}

// Agreement returns an error unless all nodes report the same lineage, metadata offset and digest (I1). It is safe for
// concurrent use.
func (c *Cluster) Agreement() (daemon.Status, error) {
	var first daemon.Status
	for i, n := range c.ready.Nodes {
		s, err := c.Status(n.Name)
		if err != nil {
			return first, err
		}
		if i == 0 {
			first = s
		}
		if s.Lineage != first.Lineage || s.MetadataOffset != first.MetadataOffset || s.Digest != first.Digest {
			return first, fmt.Errorf("%s has %v at %d with %s, %s has %v at %d with %s", c.ready.Nodes[0].Name,
				first.Lineage, first.MetadataOffset, first.Digest, n.Name, s.Lineage, s.MetadataOffset, s.Digest)
		}
	}
	return first, nil
}

// ExpiredSessions returns the log line of each fencing for missed heartbeats.
func (c *Cluster) ExpiredSessions() []string {
	c.t.Helper()
	var logs []string
	for _, n := range c.Nodes() {
		if n.Role == localcluster.Quorum {
			logs = append(logs, n.Log)
		}
	}
	lines, err := measure.ExpiredSessions(logs...)
	if err != nil {
		c.t.Fatal(err)
	}
	return lines
}
