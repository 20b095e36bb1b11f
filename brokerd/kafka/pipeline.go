package kafka

import (
	"context"
	"errors"
	"slices"
)

const (
	// pipelineDepth bounds the pending responses of a connection (I20). An idempotent producer has at most five requests
	// in flight.
	pipelineDepth = 5
	// pipelinePartitionsMax is the largest request that is pipelined, so that one connection cannot fill the budget.
	pipelinePartitionsMax = 4096
)

// pipeline holds the responses to Produce requests that are appended and wait for the disk or for replication. The
// connection's goroutine owns it, and meanwhile appends the next Produce request
// (docs/internals/design/replication.md#pipelining).
//
// Each response has a goroutine that first waits for the previous one, so responses stay in order (I18). Every other
// response waits until the pipeline is empty. Only one goroutine at a time therefore writes to the connection.
type pipeline struct {
	// pending has a channel for each response, oldest first. It is closed after the write.
	pending []chan struct{}
	// cancel ends the waits of the handler and of all pending responses. Any goroutine may call it.
	cancel context.CancelFunc
}

// add runs respond on a new goroutine, after all earlier responses.
func (p *pipeline) add(respond func()) {
	var previous chan struct{}
	if n := len(p.pending); n > 0 {
		previous = p.pending[n-1]
	}
	done := make(chan struct{})
	p.pending = append(p.pending, done)
	go func() {
		defer close(done)
		if previous != nil {
			<-previous
		}
		respond()
	}()
}

// drainTo waits until at most n responses are pending.
func (p *pipeline) drainTo(n int) {
	if extra := len(p.pending) - n; extra > 0 {
		<-p.pending[extra-1]
		p.pending = slices.Delete(p.pending, 0, extra)
	}
}

// respondLater adds respond to the pipeline. An error or a panic closes the connection.
func (c *conn) respondLater(respond func() error) {
	c.pipeline.add(func() {
		if err := c.server.panics.Catch("Produce response", respond); err != nil {
			c.server.logger.Trace("cannot send a response", "client", c.peer, "error", err)
			_ = c.nc.Close() // the connection's next read fails
			c.pipeline.cancel()
		}
	})
}

// endPipeline waits for the pending responses of a connection that ended with err. If the client has disconnected, it
// cancels their waits. After a shutdown or an invalid request, the client still gets them.
func (c *conn) endPipeline(err error) {
	if errors.Is(err, errGone) && !isTimeout(err) && c.server.draining.Err() == nil {
		c.pipeline.cancel()
	}
	c.pipeline.drainTo(0)
}
