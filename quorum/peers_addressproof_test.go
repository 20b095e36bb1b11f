package quorum_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/quorumtest"
	"github.com/skiffmq/skiff/quorum/transport"
)

// impostor poses as a stopped node. It excludes every node that registers with it.
type impostor struct {
	quorumv1.UnimplementedQuorumServiceServer
	// status and proof are responses of the real node.
	status *quorumv1.StatusResponse
	proof  *quorumv1.ProveAddressResponse
	// attack is "successor" or "exclusion". It begins when armed is set.
	attack     string
	armed      atomic.Bool
	challenged atomic.Bool
}

func (i *impostor) Status(context.Context, *quorumv1.StatusRequest) (*quorumv1.StatusResponse, error) {
	if !i.armed.Load() || i.attack != "exclusion" {
		return nil, status.Error(codes.Unavailable, "down")
	}
	return i.status, nil
}

func (i *impostor) ProveAddress(context.Context, *quorumv1.ProveAddressRequest) (*quorumv1.ProveAddressResponse, error) {
	i.challenged.Store(true)
	return i.proof, nil
}

func (*impostor) RegisterController(
	context.Context, *quorumv1.RegisterControllerRequest,
) (*quorumv1.RegisterControllerResponse, error) {
	s, err := status.New(codes.PermissionDenied, "removed").WithDetails(&quorumv1.Excluded{
		Reason: quorumv1.Exclusion_EXCLUSION_NOT_A_MEMBER,
	})
	if err != nil {
		return nil, err
	}
	return nil, s.Err()
}

func (i *impostor) handshake(conn net.Conn) error {
	defer conn.Close()
	return transport.AcceptHandshake(conn, func(p transport.Preamble) transport.Response {
		r := transport.Response{Handshake: p.Handshake, Self: transport.PeerID{
			NodeID: i.status.GetNodeId(), Directory: fsm.UUID(i.status.GetDirectoryId()),
		}}
		if i.armed.Load() && i.attack == "successor" {
			r.Handshake, r.Result = descendant(r), transport.LineageBehind
		}
		return r
	})
}

// replace stops a node, and registers the impostor's address for it.
func (i *impostor) replace(t *testing.T, c *quorumtest.Cluster, n *quorumtest.Node) (stop func()) {
	t.Helper()
	conn := c.Conn("stranger", n.Addr)
	defer conn.Close()
	node, s, who := quorumv1.NewQuorumServiceClient(conn), stranger{c.Net.Host("stranger")}, peerOf(n)
	_, err := node.ProveAddress(t.Context(),
		&quorumv1.ProveAddressRequest{Address: "stranger:1", Nonce: fsm.UUID{1}.Bytes()})
	if status.Code(err) != codes.FailedPrecondition {
		t.Fatalf("the proof of a foreign address: got %v, want a refusal", err)
	}
	if i.proof, err = node.ProveAddress(t.Context(),
		&quorumv1.ProveAddressRequest{Address: n.Addr, Nonce: fsm.UUID{1}.Bytes()}); err != nil {
		t.Fatal(err)
	}
	if i.status, err = node.Status(t.Context(), &quorumv1.StatusRequest{}); err != nil {
		t.Fatal(err)
	}
	i.status.ActiveController = "stranger:1"
	c.Crash(n)
	listener, err := s.Listen(1)
	if err != nil {
		t.Fatal(err)
	}
	mux, server := transport.NewMux(listener, hclog.NewNullLogger()), grpc.NewServer()
	quorumv1.RegisterQuorumServiceServer(server, i)
	mux.HandleRaft(i.handshake)
	go server.Serve(mux.GRPC()) //nolint:errcheck // it ends with stop
	go mux.Serve()              //nolint:errcheck // it ends with stop
	stop = func() { server.Stop(); mux.Close() }
	t.Cleanup(stop)
	if err := s.register(t, c, c.Active(), who); err != nil {
		t.Fatal(err)
	}
	i.armed.Store(true)
	return stop
}

// The two other nodes meet the impostor with a leader, without one, and just after a restart.
func TestARegisteredFalseAddressStopsNoNode(t *testing.T) {
	t.Parallel()
	for _, attack := range []string{"successor", "exclusion"} {
		t.Run(attack, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := quorumtest.New(t, 3, nil)
				awaitRegistered(c)
				down, i := c.Others(c.Active())[0], &impostor{attack: attack}
				others, stop := c.Others(down), i.replace(t, c, down)
				time.Sleep(12 * time.Second)
				c.Crash(others[0])
				time.Sleep(12 * time.Second)
				c.Start(others[0])
				time.Sleep(5 * time.Second)
				stop()
				c.Start(down)
				for _, n := range others {
					if _, err := os.Stat(filepath.Join(n.Dir, "second-quorum")); err == nil {
						t.Errorf("%s has recorded a second quorum", n.Name)
					}
				}
				if !i.challenged.Load() {
					t.Error("the impostor was never asked for a proof")
				}
				c.AwaitSame()
				checkUnharmed(t, c, 1)
			})
		})
	}
}

// No address that an operator gave still works, so the exclusion needs the proof.
func TestRemovedNodeExitsAfterTheOthersHaveMoved(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		for _, n := range c.Nodes[:2] {
			c.Crash(n)
			c.Move(n)
			c.Start(n)
			awaitRegistered(c)
			c.AwaitSame()
		}
		c.Change(removeVoter, c.Nodes[2])
		if err := c.Ended(c.Nodes[2]); err == nil || !strings.Contains(err.Error(), "no longer a member") {
			t.Errorf("the removed node ended with %v", err)
		}
	})
}
