package quorum_test

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/quorumtest"
	"github.com/skiffmq/skiff/quorum/transport"
)

// stranger is an attacker that has only a quorum node's address.
type stranger struct{ *quorumtest.Host }

// say sends one preamble to a node and returns the node's answer.
func (s stranger) say(t *testing.T, addr string, p transport.Preamble) transport.Response {
	t.Helper()
	conn, err := s.Dial(t.Context(), addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write(p.Encode()); err != nil {
		t.Fatal(err)
	}
	answer, err := transport.ReadResponse(conn)
	if err != nil {
		t.Fatalf("answer of %s: %v", addr, err)
	}
	return answer
}

// descendant returns a forged handshake whose lineage supersedes the one in the response.
func descendant(a transport.Response) transport.Handshake {
	return transport.Handshake{
		ClusterID: a.ClusterID, Lineage: fsm.LineageID{Number: a.Lineage.Number + 1, UUID: fsm.UUID{66}},
		Ancestors: []fsm.Ancestor{{UUID: a.Lineage.UUID, ForkOffset: 1}}, Claimed: true, LastIndex: 99,
	}
}

// checkUnharmed checks that no node has exited or been marked superseded, and that the quorum still commits.
func checkUnharmed(t *testing.T, c *quorumtest.Cluster, broker int32) {
	t.Helper()
	for _, n := range c.Nodes {
		select {
		case err := <-n.Done():
			t.Fatalf("%s ended: %v", n.Name, err)
		default:
		}
		if _, err := os.Stat(filepath.Join(n.Dir, "superseded")); err == nil {
			t.Errorf("%s wrote the file superseded", n.Name)
		}
	}
	mustRegister(t, c, broker)
	c.AwaitSame()
}

// The attacker learns each node's lineage from one handshake and pretends to supersede it in a second.
func TestStrangersCannotEndAQuorum(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		s, me := stranger{c.Net.Host("stranger")}, transport.PeerID{NodeID: 1, Directory: fsm.UUID{1}}
		for _, n := range c.Nodes {
			told := s.say(t, n.Addr, transport.Preamble{
				Handshake: transport.Handshake{ClusterID: "x", Lineage: fsm.LineageID{Number: 1}}, From: me, To: me,
			})
			if told.Result != transport.WrongCluster {
				t.Fatalf("%s answered %+v", n.Name, told)
			}
			s.say(t, n.Addr, transport.Preamble{Handshake: descendant(told), From: me, To: me})
			s.say(t, n.Addr, transport.Preamble{Handshake: descendant(told), From: peerOf(c.Nodes[0]), To: told.Self})
		}
		time.Sleep(time.Minute)
		checkUnharmed(t, c, 1)
		for _, n := range c.Nodes {
			c.Crash(n)
			c.Start(n)
		}
		c.Await("an open claim", func() bool { return c.Active() != nil })
		checkUnharmed(t, c, 2)
	})
}

// The attacker registers its own address for a stopped node. When the others dial it, it poses as a restored quorum.
func TestAFalseAddressCannotEndAQuorum(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		down := c.Others(c.Active())[0]
		who := peerOf(down)
		c.Crash(down)
		s := stranger{c.Net.Host("stranger")}
		asked := s.impersonate(t, func(p transport.Preamble) transport.Response {
			return transport.Response{
				Handshake: descendant(transport.Response{Handshake: p.Handshake}), Result: transport.LineageBehind, Self: p.To,
			}
		})
		if err := s.register(t, c, c.Active(), who); err == nil {
			t.Error("a false address was registered")
		}
		if asked.Load() == 0 {
			t.Error("the false address was not dialed")
		}
		time.Sleep(time.Minute)
		c.Start(down)
		c.AwaitSame()
		checkUnharmed(t, c, 1)
	})
}

// The attacker first poses as the stopped node, so its address reaches the metadata.
// Then it poses as a restored quorum.
func TestARegisteredFalseAddressCannotEndAWorkingQuorum(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		awaitRegistered(c)
		down := c.Others(c.Active())[0]
		who := peerOf(down)
		c.Crash(down)
		s := stranger{c.Net.Host("stranger")}
		var registered atomic.Bool
		s.impersonate(t, func(p transport.Preamble) transport.Response {
			honest := transport.Response{Handshake: p.Handshake, Self: p.To}
			if !registered.Load() {
				return honest
			}
			return transport.Response{Handshake: descendant(honest), Result: transport.LineageBehind, Self: p.To}
		})
		if err := s.register(t, c, c.Active(), who); err != nil {
			t.Fatal(err)
		}
		registered.Store(true)
		time.Sleep(30 * time.Second)
		c.Start(down)
		c.AwaitSame()
		checkUnharmed(t, c, 1)
	})
}

// The attacker registers its own address for a running node and impersonates that node there.
func TestStrangersCannotMoveALivingNode(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		awaitRegistered(c)
		s := stranger{c.Net.Host("stranger")}
		asked := s.impersonate(t, func(p transport.Preamble) transport.Response {
			return transport.Response{Handshake: p.Handshake, Self: p.To}
		})
		for _, target := range c.Nodes {
			for _, n := range c.Nodes {
				if err := s.register(t, c, n, peerOf(target)); err == nil {
					t.Errorf("%s registered a false address of %s", n.Name, target.Name)
				}
			}
		}
		time.Sleep(time.Minute)
		if asked.Load() > 0 {
			t.Errorf("the false address was dialed %d times", asked.Load())
		}
		awaitRegistered(c)
		checkUnharmed(t, c, 1)
	})
}

// register asks a node to record the stranger's address for a member.
func (s stranger) register(t *testing.T, c *quorumtest.Cluster, at *quorumtest.Node, who transport.PeerID) error {
	t.Helper()
	conn := c.Conn("stranger", at.Addr)
	defer conn.Close()
	_, err := quorumv1.NewQuorumServiceClient(conn).RegisterController(t.Context(), &quorumv1.RegisterControllerRequest{
		Registration: &metadatav1.ControllerRegistered{
			NodeId: who.NodeID, DirectoryId: who.Directory.Bytes(), IncarnationId: fsm.UUID{7}.Bytes(),
			Listeners: []*metadatav1.Listener{{Name: "CONTROLLER", Host: "stranger", Port: 1}},
		},
	})
	return err
}

// impersonate listens on port 1, answers each preamble, and counts them.
func (s stranger) impersonate(t *testing.T, answer func(transport.Preamble) transport.Response) *atomic.Int32 {
	t.Helper()
	listener, err := s.Listen(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	asked := new(atomic.Int32)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			transport.AcceptHandshake(conn, func(p transport.Preamble) transport.Response { //nolint:errcheck // the test checks the dialing side
				asked.Add(1)
				return answer(p)
			})
			conn.Close()
		}
	}()
	return asked
}

// TestAnEmptyNodeStartsAfterAnyPlan: a plan that is too large for the node's files is refused before it is written.
func TestAnEmptyNodeStartsAfterAnyPlan(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.Start(t, 1, nil)
		n := c.Nodes[0]
		conn := c.Conn("stranger", n.Addr)
		defer conn.Close()
		who := peerOf(n)
		for _, size := range []int{100, 30_000, 300_000} { // JSON escapes each of these bytes as six
			planID := fsm.UUID{byte(size)}.Bytes()
			_, err := quorumv1.NewQuorumServiceClient(conn).Prepare(t.Context(), &quorumv1.PrepareRequest{Plan: &quorumv1.Plan{
				PlanId: planID, ClusterId: fsm.UUID{1}.String(),
				Lineage: &metadatav1.LineageID{Number: 1, Uuid: fsm.UUID{2}.Bytes()},
				Voters: []*quorumv1.Voter{
					{NodeId: who.NodeID, DirectoryId: who.Directory.Bytes(), Address: strings.Repeat("\x01", size) + ":1"},
				},
			}})
			if (err != nil) != (size == 300_000) {
				t.Errorf("a plan of %d bytes: %v", size, err)
			}
			c.Crash(n)
			c.Start(n)
		}
	})
}

func peerOf(n *quorumtest.Node) transport.PeerID {
	s := n.Status()
	return transport.PeerID{NodeID: s.NodeID, Directory: s.DirectoryID}
}
