package client

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Register registers a broker. It is idempotent, because the same incarnation always gets the same response.
func (c *Client) Register(ctx context.Context, req *controllerv1.RegisterRequest) (*controllerv1.RegisterResponse, error) {
	return invoke(ctx, c, services.Register, req, idempotent)
}

// AlterPartitions proposes ISR changes. Retries are safe, because each change names the partition epoch that it applies
// to.
func (c *Client) AlterPartitions(ctx context.Context, req *controllerv1.AlterPartitionsRequest) (*controllerv1.AlterPartitionsResponse, error) {
	return invoke(ctx, c, services.AlterPartitions, req, idempotent)
}

// ReserveProducerIDs reserves a block of producer ids. Retries are safe, because an unused block does no harm.
func (c *Client) ReserveProducerIDs(ctx context.Context, req *controllerv1.ReserveProducerIDsRequest) (*controllerv1.ReserveProducerIDsResponse, error) {
	return invoke(ctx, c, services.ReserveProducerIDs, req, idempotent)
}

// AssignReplicas records which log directory holds each of the broker's replicas. It is idempotent.
func (c *Client) AssignReplicas(ctx context.Context, req *controllerv1.AssignReplicasRequest) (*controllerv1.AssignReplicasResponse, error) {
	return invoke(ctx, c, services.AssignReplicas, req, idempotent)
}

// closeTimeout is how long a closed session stays open to deliver its last heartbeats.
const closeTimeout = 3 * time.Second

// Session is a broker's stream to the active controller. One goroutine may send while another receives.
type Session interface {
	// Send sends a heartbeat.
	Send(*controllerv1.SessionRequest) error
	// Recv waits for the next response. Any error ends the session. A rejection is an *Error.
	Recv() (*controllerv1.SessionResponse, error)
	// Close ends the session. Heartbeats that were already sent are still delivered.
	Close() error
}

// OpenSession opens a session with the active controller, retrying until ctx is done. Cancelling ctx also closes the
// session.
func (c *Client) OpenSession(ctx context.Context) (Session, error) {
	var opened *session
	streamCtx, cancel := c.withLifetime(ctx)
	err := c.call(ctx, true, func(attempt context.Context, conn *grpc.ClientConn) error {
		var err error
		opened, err = c.openSession(streamCtx, attempt, conn)
		return err
	})
	if err != nil {
		cancel()
		return nil, err
	}
	opened.cancelAll = cancel
	return opened, nil
}

// openSession makes one attempt. The context attempt bounds only the wait for the response header, and ctx bounds the
// stream.
func (c *Client) openSession(ctx, attempt context.Context, conn *grpc.ClientConn) (*session, error) {
	ctx, cancel := context.WithCancel(ctx)
	detach := context.AfterFunc(attempt, cancel)
	stream, err := controllerv1.NewBrokerServiceClient(conn).Session(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	header, err := stream.Header()
	if err == nil {
		err = c.checkHeader(conn.CanonicalTarget(), header)
	}
	if err == nil && len(header.Get(sessionKey)) == 0 {
		if _, err = stream.Recv(); err == nil { // rejected; Recv returns the reason
			err = errors.New("protocol error: received a heartbeat response without the session header")
		}
	}
	if !detach() && err == nil {
		err = context.Cause(attempt)
	}
	if err != nil {
		cancel()
		return nil, err
	}
	return &session{stream: stream, cancel: cancel}, nil
}

// session is an open stream.
type session struct {
	stream            grpc.BidiStreamingClient[controllerv1.SessionRequest, controllerv1.SessionResponse]
	cancel, cancelAll context.CancelFunc
}

func (s *session) Send(req *controllerv1.SessionRequest) error { return s.stream.Send(req) }

func (s *session) Recv() (*controllerv1.SessionResponse, error) {
	resp, err := s.stream.Recv()
	if err == nil {
		return resp, nil
	}
	s.cancel()
	s.cancelAll()
	if e := refusalOf(err); e != nil {
		return nil, e
	}
	return nil, err
}

func (s *session) Close() error {
	err := s.stream.CloseSend()
	time.AfterFunc(closeTimeout, func() { // cancelling now could drop the goodbye
		s.cancel()
		s.cancelAll()
	})
	return err
}
