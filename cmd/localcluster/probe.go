package localcluster

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/skiffmq/skiff/cmd/daemon"
)

// Limits for requests to a node's admin server.
const (
	probeTimeout  = 2 * time.Second
	statusBytes   = 1 << 20
	probeInterval = 50 * time.Millisecond
)

// probeClient does not reuse connections, because a connection to a node that has restarted is stale.
var probeClient = &http.Client{Timeout: probeTimeout, Transport: &http.Transport{DisableKeepAlives: true}}

// FetchStatus reads a node's /status page and checks the node id in it.
func FetchStatus(ctx context.Context, s Spec) (*daemon.Status, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.Admin()+"/status", nil)
	if err != nil {
		return nil, err
	}
	response, err := probeClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s returned %s", s.Admin(), response.Status)
	}
	var status daemon.Status
	if err := json.NewDecoder(io.LimitReader(response.Body, statusBytes)).Decode(&status); err != nil {
		return nil, fmt.Errorf("%s: %w", s.Admin(), err)
	}
	if status.NodeID != s.ID {
		return nil, fmt.Errorf("%s belongs to node %d, not %d", s.Admin(), status.NodeID, s.ID)
	}
	return &status, nil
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
