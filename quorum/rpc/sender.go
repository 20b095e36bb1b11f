package rpc

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// sendDeadline is how long one send may block on a follower that does not read.
const sendDeadline = 10 * time.Second

// sender sends on a separate goroutine so that a send can time out. gRPC's Send has no deadline of its own.
type sender struct {
	messages chan *controllerv1.FollowResponse
	// sent receives the result of each send. It has capacity 1, so the goroutine does not block after a timeout.
	sent chan error
}

func newSender(send func(*controllerv1.FollowResponse) error) *sender {
	s := &sender{messages: make(chan *controllerv1.FollowResponse), sent: make(chan error, 1)}
	go func() {
		for m := range s.messages {
			s.sent <- send(m)
		}
	}()
	return s
}

// send sends one message. It must not be called again after an error, because the goroutine may still be blocked in
// Send until the handler returns.
func (s *sender) send(ctx context.Context, m *controllerv1.FollowResponse) error {
	timer := time.NewTimer(sendDeadline)
	defer timer.Stop()
	s.messages <- m // the goroutine is idle: one message at a time
	select {
	case err := <-s.sent:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-timer.C:
		return status.Errorf(codes.ResourceExhausted, "the follower did not read for %s", sendDeadline)
	}
}

// sendSnapshot sends the messages of one snapshot.
func (s *sender) sendSnapshot(ctx context.Context, begin *controllerv1.SnapshotBegin, chunks [][]byte) error {
	if err := s.send(ctx,
		&controllerv1.FollowResponse{Kind: &controllerv1.FollowResponse_SnapshotBegin{SnapshotBegin: begin}}); err != nil {
		return err
	}
	for _, chunk := range chunks {
		piece := &controllerv1.SnapshotBytes{Data: chunk}
		if err := s.send(ctx, &controllerv1.FollowResponse{Kind: &controllerv1.FollowResponse_SnapshotBytes{SnapshotBytes: piece}}); err != nil {
			return err
		}
	}
	return s.send(ctx, &controllerv1.FollowResponse{Kind: &controllerv1.FollowResponse_SnapshotEnd{SnapshotEnd: &controllerv1.SnapshotEnd{}}})
}

// close stops the goroutine after its current send.
func (s *sender) close() { close(s.messages) }
