package rpc

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/loglimit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// faulty panics in a unary call and in a stream.
type faulty struct {
	quorumv1.UnimplementedQuorumServiceServer
}

func (faulty) Status(context.Context, *quorumv1.StatusRequest) (*quorumv1.StatusResponse, error) {
	panic("status")
}

func (faulty) SaveSnapshot(*quorumv1.SaveSnapshotRequest, grpc.ServerStreamingServer[quorumv1.SaveSnapshotResponse]) error {
	panic("snapshot")
}

// Every node runs the same code, so one request could otherwise crash them all in turn.
func TestAPanicOfAHandlerCostsItsCallOnly(t *testing.T) {
	server := grpc.NewServer(ServerOptions(func() *fsm.Image { return nil }, loglimit.NewPanics(nil), Authorizer{})...)
	quorumv1.RegisterQuorumServiceServer(server, faulty{})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go server.Serve(listener) //nolint:errcheck // it ends with Stop
	defer server.Stop()
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	client := quorumv1.NewQuorumServiceClient(conn)
	for range 2 {
		if _, err := client.Status(t.Context(), &quorumv1.StatusRequest{}); status.Code(err) != codes.Internal {
			t.Fatalf("unary call: %v, want Internal", err)
		}
		stream, err := client.SaveSnapshot(t.Context(), &quorumv1.SaveSnapshotRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Recv(); status.Code(err) != codes.Internal {
			t.Fatalf("stream: %v, want Internal", err)
		}
	}
}

// The test covers both goroutines of a session. Both panic because the session has no stream.
func TestAPanicInASessionEndsTheSessionOnly(t *testing.T) {
	for name, run := range map[string]func(*session){
		"receive": (*session).receive,
		"decide":  func(ss *session) { ss.decide(&controllerv1.SessionRequest{}) },
	} {
		deps := Deps{Panics: loglimit.NewPanics(nil), Image: func() *fsm.Image { return nil }}
		ss := &session{brokerService: &brokerService{Deps: deps, heartbeats: newLockedCoalescer()}, broken: make(chan error, 1)}
		run(ss)
		if err := <-ss.broken; status.Code(err) != codes.Internal {
			t.Errorf("%s: the session ended with %v, want Internal", name, err)
		}
	}
}
