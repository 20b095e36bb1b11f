package client

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// reportAfter is how long a search runs before it logs a warning. A normal failover is much faster.
	reportAfter = 3 * time.Second
	// reportEvery is the interval at which the warning is repeated.
	reportEvery = time.Minute
)

// setReason records why addr is not the active controller. An empty reason clears it.
func (c *Client) setReason(addr, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if reason == "" {
		delete(c.reasons, addr)
		return
	}
	if len(c.reasons) < 2*maxAddresses || c.reasons[addr] != "" {
		c.reasons[addr] = reason
	}
}

func (c *Client) hasAskedAll() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.reasons) >= len(c.known)
}

// reasonsText lists for each known address why it is not the active controller, for example
// "localhost:9093: connection refused; localhost:9094: not initialised". It is empty before an address was asked.
func (c *Client) reasonsText() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var parts []string
	for _, addr := range c.known {
		if reason := c.reasons[addr]; reason != "" {
			parts = append(parts, addr+": "+reason)
		}
	}
	return strings.Join(parts, "; ")
}

// inactiveReason describes why a reachable node is not the active controller.
func inactiveReason(st *quorumv1.StatusResponse) string {
	switch {
	case st.GetFrozen() != "":
		return st.GetFrozen()
	case st.GetNotReadyReason() != "":
		return st.GetNotReadyReason()
	case st.GetLeaderId() < 0:
		return "the quorum has no leader"
	default:
		return fmt.Sprintf("not the active controller, the leader is node %d", st.GetLeaderId())
	}
}

// Reason returns a short description of a failed call, without gRPC's prefixes.
func Reason(err error) string {
	var refused *Error
	if errors.As(err, &refused) {
		return refused.Message
	}
	if e := refusalOf(err); e != nil {
		return e.Message
	}
	text := err.Error()
	for _, layer := range []string{"desc = ", "dialing: "} {
		if _, inner, found := strings.Cut(text, layer); found {
			text = inner
		}
	}
	text = strings.Trim(text, `"`)
	if dialed, cause, found := strings.Cut(text, ": connect: "); found && strings.HasPrefix(dialed, "dial tcp ") {
		text = cause // the address is known to the caller
	}
	switch {
	case DialFailureOf(err) == quorumv1.DialFailure_DIAL_FAILURE_TLS_REQUIRED:
		return "the quorum port requires TLS; set controller.tls=required on a node, or pass --command-config to skiff"
	case strings.Contains(text, "server preface") && strings.Contains(text, net.ErrClosed.Error()): // gRPC's connect timeout
		return "the port is open, but the process does not respond; is it paused or overloaded?"
	case strings.Contains(text, "server preface"):
		return "this is not a quorum node; is it the address of a broker?"
	case strings.Contains(text, "context deadline exceeded"):
		return "timed out"
	}
	return text
}

// NodeRefusal returns why the called node refuses to run (see refusal.stay), or nil for any other error.
func NodeRefusal(err error) *quorumv1.NodeRefusal {
	for _, detail := range status.Convert(err).Details() {
		if refusal, ok := detail.(*quorumv1.NodeRefusal); ok {
			return refusal
		}
	}
	return nil
}
