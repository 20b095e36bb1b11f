package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/connectivity"
	"google.golang.org/protobuf/proto"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// probeTimeout bounds one status request.
const probeTimeout = time.Second

// search polls all known addresses until it finds the active controller. Concurrent calls share one search.
type search struct {
	// done is closed when the search ends. err is then the result of finalRejection.
	done chan struct{}
	err  error
	// waiters is guarded by Client.mu. The search is cancelled when it drops to 0.
	waiters int
	cancel  context.CancelFunc
	// hints carries addresses to probe immediately. Senders never block on it.
	hints chan string
}

// hint makes the search probe addr now.
func (s *search) hint(addr string) {
	select {
	case s.hints <- addr:
	default: // hints are only an optimization
	}
}

// locate returns the active controller's address, searching for it if necessary. It fails with the error of ctx, with
// ErrClosed, or with an *Error if every known node belongs to another cluster, or most deny access.
func (c *Client) locate(ctx context.Context) (string, error) {
	for {
		addr, s := c.joinSearch()
		if addr != "" {
			return addr, nil
		}
		var err error
		select {
		case <-s.done:
			err = s.err
		case <-ctx.Done():
			err = context.Cause(ctx)
		case <-c.life.Done():
			err = ErrClosed
		}
		c.leaveSearch(s)
		if err != nil {
			return "", err
		}
	}
}

// joinSearch returns the cached address if there is one. Otherwise it joins or starts a search.
func (c *Client) joinSearch() (string, *search) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.active != "" {
		return c.active, nil
	}
	if c.searching == nil {
		ctx, cancel := context.WithCancel(c.life)
		c.searching = &search{done: make(chan struct{}), cancel: cancel, hints: make(chan string, maxAddresses)}
		go c.search(ctx, c.searching)
	}
	c.searching.waiters++
	return "", c.searching
}

func (c *Client) leaveSearch(s *search) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.waiters--
	if s.waiters == 0 {
		s.cancel()
	}
}

// search runs one probe goroutine for each address until one of them finds the active controller.
func (c *Client) search(ctx context.Context, s *search) {
	defer s.cancel()
	found := make(chan probeResult, 1)
	wakes := map[string]chan struct{}{}
	start := func(addr string) {
		if wake, ok := wakes[addr]; ok {
			select {
			case wake <- struct{}{}:
			default:
			}
			return
		}
		wakes[addr] = make(chan struct{}, 1)
		go c.probe(ctx, addr, wakes[addr], found)
	}
	for _, addr := range c.addresses() {
		start(addr)
	}
	began, report := time.Now(), time.NewTimer(reportAfter)
	defer report.Stop()
	active, rejecting := "", map[string]*Error{}
	for active == "" && s.err == nil && ctx.Err() == nil {
		select {
		case f := <-found:
			active = f.active
			delete(rejecting, f.addr)
			if f.rejection != nil {
				rejecting[f.addr] = f.rejection
				s.err = finalRejection(rejecting, f.rejection, len(wakes))
			}
		case addr := <-s.hints:
			if len(wakes) < 2*maxAddresses {
				start(addr)
			}
		case <-report.C:
			c.cfg.Logger.Warn("cannot reach the active controller, trying again",
				"duration", time.Since(began).Round(time.Second), "reasons", c.reasonsText())
			report.Reset(reportEvery)
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if active != "" {
		c.active = active
	}
	c.searching = nil
	close(s.done)
}

// finalRejection returns latest if it ends the search: all nodes reject the caller, or most of them deny it access. The
// denial must not wait for a node that is down.
func finalRejection(rejecting map[string]*Error, latest *Error, nodes int) error {
	denials := 0
	for _, e := range rejecting {
		if IsDenial(e) {
			denials++
		}
	}
	if len(rejecting) == nodes || IsDenial(latest) && 2*denials > nodes {
		return latest
	}
	return nil
}

// probeResult is a node's response to probe. active is its address if it is the active controller.
type probeResult struct {
	addr      string
	active    string
	rejection *Error
}

// probe polls one node until it is the active controller or ctx is done. That includes a node of another cluster,
// because the operator may repair it.
func (c *Client) probe(ctx context.Context, addr string, wake <-chan struct{}, found chan<- probeResult) {
	deliver := func(f probeResult) {
		select {
		case found <- f:
		case <-ctx.Done():
		}
	}
	var p backoff
	for {
		st, err := c.probeOnce(ctx, addr)
		switch e := RefusalIn(err); {
		case e != nil && (e.Code == controllerv1.ErrorCode_ERROR_CODE_INCONSISTENT_CLUSTER_ID || e.Code == controllerv1.ErrorCode_ERROR_CODE_CLUSTER_AUTHORIZATION_FAILED):
			c.setReason(addr, e.Message)
			deliver(probeResult{addr: addr, rejection: e})
		case err != nil && ctx.Err() != nil:
			return
		case err != nil:
			c.setReason(addr, Reason(err))
			c.cfg.Logger.Trace("status request failed", "address", addr, "error", err)
			// The active controller is the first to accept a certificate again, so every node must have had its turn.
			if denial := DenialOf(err); denial != nil && c.cfg.StopOnCertificate && c.hasAskedAll() {
				deliver(probeResult{addr: addr, rejection: denial})
			}
		case st.GetActive() && c.isSecondQuorum(ctx, st.GetLineage()):
			c.setReason(addr, errSecondQuorum.Error())
		case st.GetActive():
			c.setReason(addr, "")
			c.addVoters(st)
			deliver(probeResult{addr: addr, active: addr})
			return
		default:
			c.setReason(addr, inactiveReason(st))
			deliver(probeResult{addr: addr})
			c.addVoters(st)
			if active := st.GetActiveController(); active != "" && active != addr {
				c.addAddress(active)
			}
		}
		if !p.wait(ctx, wake) {
			return
		}
	}
}

// addVoters adds the voters in a node's status. A client that is configured with a single address can then survive the
// loss of that node.
func (c *Client) addVoters(st *quorumv1.StatusResponse) {
	known := c.addresses()
	for _, v := range st.GetVoters() {
		if !slices.Contains(known, v.GetAddress()) { // a hint for a known address would cut its backoff short
			c.addAddress(v.GetAddress())
		}
	}
}

// probeOnce asks one node for its status.
func (c *Client) probeOnce(ctx context.Context, addr string) (*quorumv1.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := c.pool.get(addr)
	if err != nil {
		return nil, err
	}
	if conn.GetState() == connectivity.TransientFailure {
		conn.ResetConnectBackoff() // probe has its own backoff
	}
	return quorumv1.NewQuorumServiceClient(conn).Status(ctx, &quorumv1.StatusRequest{})
}

// setActive caches addr as the active controller.
func (c *Client) setActive(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.active = addr
}

// clearActive clears the cached address if it is still addr.
func (c *Client) clearActive(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.active == addr {
		c.active = ""
	}
}

var errSecondQuorum = errors.New("this node belongs to a second quorum, and the caller's own quorum is still running")

// isSecondQuorum reports whether a node with the given lineage must be ignored, because the quorum of the caller's
// lineage is still running. That happens after a mistaken recovery. Without this check, brokers would move to the
// recovered quorum one by one, and could not return.
func (c *Client) isSecondQuorum(ctx context.Context, theirs *metadatav1.LineageID) bool {
	if c.cfg.Lineage == nil || theirs == nil {
		return false
	}
	own := c.cfg.Lineage()
	if own.IsZero() || proto.Equal(own.Proto(), theirs) {
		return false
	}
	addresses := c.addresses()
	running := make(chan bool, len(addresses))
	for _, addr := range addresses {
		go func() {
			st, err := c.probeOnce(ctx, addr)
			running <- err == nil && proto.Equal(st.GetLineage(), own.Proto()) && (st.GetActive() || st.GetSecondQuorum() != "")
		}()
	}
	for range addresses {
		if <-running {
			return true
		}
	}
	return false
}
