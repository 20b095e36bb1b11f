package measure

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"syscall"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
)

// Limits for polling the status of nodes.
const (
	statusTimeout = 2 * time.Second
	statusBytes   = 1 << 20
	pollPause     = 5 * time.Millisecond
	retryTimeout  = 60 * time.Second
)

// Cluster is a local cluster that was started by `skiff up`.
type Cluster struct {
	up   *localcluster.Client
	http http.Client
}

// Attach connects to the `skiff up` process that uses the directory data.
func Attach(data string) (*Cluster, error) {
	if state, err := localcluster.ReadState(data); err == nil && state.Secure {
		return nil, fmt.Errorf("the cluster in %s uses TLS; benchmarks need one that was created without --secure", data)
	}
	client, err := localcluster.NewClient(data)
	if err != nil {
		return nil, err
	}
	// Keep-alives are off, because a cached connection breaks when its node is killed.
	return &Cluster{up: client, http: http.Client{Timeout: statusTimeout, Transport: &http.Transport{DisableKeepAlives: true}}}, nil
}

// nodes returns the nodes that have the given role.
func (c *Cluster) nodes(ctx context.Context, role string) ([]localcluster.Node, error) {
	all, err := c.up.List(ctx)
	if err != nil {
		return nil, err
	}
	var out []localcluster.Node
	for _, n := range all {
		if n.Role == role {
			out = append(out, n)
		}
	}
	return out, nil
}

// Processes returns all processes of the cluster. It fails if a node is not running.
func (c *Cluster) Processes(ctx context.Context) ([]Process, error) {
	all, err := c.up.List(ctx)
	if err != nil {
		return nil, err
	}
	var out []Process
	for _, n := range all {
		if n.PID == 0 {
			return nil, fmt.Errorf("%s is not running (state: %s)", n.Name, n.State)
		}
		out = append(out, Process{Name: n.Name, PID: n.PID})
	}
	return out, nil
}

// Brokers returns the bootstrap addresses for clients.
func (c *Cluster) Brokers(ctx context.Context) ([]string, error) {
	brokers, err := c.nodes(ctx, localcluster.Broker)
	if err != nil {
		return nil, err
	}
	var out []string
	for _, n := range brokers {
		out = append(out, n.Addresses...)
	}
	return out, nil
}

func (c *Cluster) status(ctx context.Context, n localcluster.Node) (daemon.Status, error) {
	var status daemon.Status
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Admin+"/status", nil)
	if err != nil {
		return status, err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return status, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return status, fmt.Errorf("status request to %s returned %s", n.Name, response.Status)
	}
	return status, json.NewDecoder(io.LimitReader(response.Body, statusBytes)).Decode(&status)
}

// active waits until a quorum node reports that it is the active controller.
func (c *Cluster) active(ctx context.Context) (localcluster.Node, error) {
	var found localcluster.Node
	err := retry(ctx, func() error {
		nodes, err := c.nodes(ctx, localcluster.Quorum)
		if err != nil {
			return err
		}
		for _, n := range nodes {
			if s, err := c.status(ctx, n); err == nil && s.QuorumStatus != nil && s.Active {
				found = n
				return nil
			}
		}
		return errors.New("no node is the active controller")
	})
	return found, err
}

// signal sends a signal to a node and returns the time of sending. It first checks the pid against the node's /status,
// because pids can be reused.
func (c *Cluster) signal(ctx context.Context, n localcluster.Node, s syscall.Signal) (time.Time, error) {
	status, err := c.status(ctx, n)
	if err != nil {
		return time.Time{}, err
	}
	if status.PID != n.PID || n.PID <= 0 {
		return time.Time{}, fmt.Errorf("no signal sent: %s reports pid %d, expected %d", n.Name, status.PID, n.PID)
	}
	sent := time.Now()
	return sent, syscall.Kill(n.PID, s)
}

// revive resumes or restarts a node after a signal, and waits until the whole cluster is ready.
func (c *Cluster) revive(ctx context.Context, n localcluster.Node, s syscall.Signal) error {
	if s == syscall.SIGSTOP {
		if err := syscall.Kill(n.PID, syscall.SIGCONT); err != nil {
			return fmt.Errorf("resume %s: %w", n.Name, err)
		}
	} else if _, err := c.up.Do(ctx, n.Name, localcluster.Restart, false); err != nil {
		return err
	}
	return c.awaitReady(ctx)
}

func (c *Cluster) awaitReady(ctx context.Context) error {
	return retry(ctx, func() error {
		all, err := c.up.List(ctx)
		if err != nil {
			return err
		}
		for _, n := range all {
			s, err := c.status(ctx, n)
			if err != nil {
				return err
			}
			if !s.Ready {
				return fmt.Errorf("%s is not ready: %s", n.Name, s.NotReadyReason)
			}
		}
		return nil
	})
}

// retry calls check until it returns nil. After retryTimeout, it returns the last error.
func retry(ctx context.Context, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	for {
		err := check()
		if err == nil {
			return nil
		}
		if waitErr := wait(ctx, pollPause); waitErr != nil {
			return fmt.Errorf("timed out after %v: %w", retryTimeout, err)
		}
	}
}
