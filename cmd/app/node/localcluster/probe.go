package localcluster

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/internal/sleep"
)

// Limits for requests to a node's admin server.
const (
	probeTimeout  = 2 * time.Second
	statusBytes   = 1 << 20
	probeInterval = 50 * time.Millisecond
)

// probeClient does not reuse connections, because a connection to a node that has restarted is stale.
var probeClient = &http.Client{Timeout: probeTimeout, Transport: &http.Transport{DisableKeepAlives: true}}

// ReadStatus reads the /status page at the admin address of a node.
func ReadStatus(ctx context.Context, admin string) (*daemon.Status, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+admin+"/status", nil)
	if err != nil {
		return nil, err
	}
	response, err := probeClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s returned %s", admin, response.Status)
	}
	var status daemon.Status
	if err := json.NewDecoder(io.LimitReader(response.Body, statusBytes)).Decode(&status); err != nil {
		return nil, fmt.Errorf("%s: %w", admin, err)
	}
	return &status, nil
}

// AwaitStatus polls a node until ok accepts its status. It returns an error only if ctx is done first.
func AwaitStatus(ctx context.Context, admin string, ok func(*daemon.Status) bool) error {
	return poll(ctx, admin, func() error {
		status, err := ReadStatus(ctx, admin)
		if err == nil && !ok(status) {
			err = errors.New(status.NotReadyReason)
		}
		return err
	})
}

// healthClient does not verify the server, like the probes of Kubernetes: it sends no secret, and a node's certificate
// rarely names the loopback address.
var healthClient = &http.Client{Timeout: probeTimeout, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}

// CheckHealth requests /livez or /readyz, which need no credentials. admin is host:port or a URL without a path.
func CheckHealth(ctx context.Context, admin, path string) error {
	if !strings.Contains(admin, "://") {
		admin = "http://" + admin
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, admin+path, nil)
	if err != nil {
		return err
	}
	response, err := healthClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	reason, err := io.ReadAll(io.LimitReader(response.Body, statusBytes))
	if err != nil || response.StatusCode == http.StatusOK {
		return err
	}
	return errors.New(strings.TrimSpace(string(reason)))
}

// AwaitHealth polls /livez or /readyz of a node until it succeeds or ctx is done.
func AwaitHealth(ctx context.Context, node config.Node, path string) error {
	return poll(ctx, node.AdminURL(), func() error { return CheckHealth(ctx, node.AdminURL(), path) })
}

func poll(ctx context.Context, admin string, check func() error) error {
	for start := time.Now(); ; {
		err := check()
		if err == nil {
			return nil
		}
		if !sleep.For(ctx, pollDelay(start)) {
			return fmt.Errorf("the node at %s is not ready: %w", admin, err)
		}
	}
}

// pollDelay is a tenth of the time since start, within limits.
// A fast node is noticed at once, and a slow one is polled rarely.
func pollDelay(start time.Time) time.Duration {
	return min(max(time.Since(start)/10, 5*time.Millisecond), 5*probeInterval)
}

// FetchStatus is ReadStatus with a check of the node id.
func FetchStatus(ctx context.Context, s Spec) (*daemon.Status, error) {
	status, err := ReadStatus(ctx, s.Admin())
	if err != nil {
		return nil, err
	}
	if status.NodeID != s.ID {
		return nil, fmt.Errorf("%s belongs to node %d, not %d", s.Admin(), status.NodeID, s.ID)
	}
	return status, nil
}

// probePID returns the process id that a node's admin server reports.
func probePID(s Spec) (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	status, err := FetchStatus(ctx, s)
	if err != nil {
		return 0, err
	}
	return status.PID, nil
}
