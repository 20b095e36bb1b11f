package netns_test

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster/netns"
)

var nodes = []netns.Node{{Name: "a", ID: 1}, {Name: "b", ID: 2}, {Name: "c", ID: 103}}

// If one of these variables holds an address, the test binary runs as an echo server or client inside a namespace.
const (
	serveAt = "NETNS_TEST_SERVE"
	dialTo  = "NETNS_TEST_DIAL"
)

func TestMain(m *testing.M) {
	if address := os.Getenv(serveAt); address != "" {
		os.Exit(serve(address))
	}
	if address := os.Getenv(dialTo); address != "" {
		os.Exit(dial(address))
	}
	os.Exit(m.Run())
}

// serve sends every byte back until the process is killed.
func serve(address string) int {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return 1
	}
	for {
		conn, err := l.Accept()
		if err != nil {
			return 1
		}
		go func() {
			for buf := make([]byte, 1); ; {
				if _, err := conn.Read(buf); err != nil {
					return
				}
				if _, err := conn.Write(buf); err != nil {
					return
				}
			}
		}()
	}
}

// dial connects once.
func dial(address string) int {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	if err != nil {
		return 1
	}
	conn.Close()
	return 0
}

// newNetwork creates a network, or skips the test if namespaces are unavailable. They are expected to work for root.
func newNetwork(t *testing.T) netns.Network {
	t.Helper()
	if testing.Short() {
		t.Skip("-short: runs ip")
	}
	if err := netns.Possible(); err != nil {
		if os.Getenv("SKIFF_CI") != "" && os.Geteuid() == 0 {
			t.Fatal(err)
		}
		t.Skip(err)
	}
	n, err := netns.Create(t.Name(), nodes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Remove(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// inside returns a command that runs this binary in a node's namespace.
func inside(n netns.Network, node, variable, address string) *exec.Cmd {
	line := n.Command(node, os.Args[0])
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(os.Environ(), variable+"="+address)
	return cmd
}

// server starts a server in the namespace of a node and returns its address.
func server(t *testing.T, n netns.Network, node string, id int32) string {
	t.Helper()
	address := net.JoinHostPort(n.Address(id), "7007")
	cmd := inside(n, node, serveAt, address)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill() //nolint:errcheck // it is waited for
		cmd.Wait()         //nolint:errcheck // it was killed
	})
	return address
}

// reaches reports whether a node can open a TCP connection to an address.
func reaches(n netns.Network, node, address string) bool {
	return inside(n, node, dialTo, address).Run() == nil
}

func eventually(t *testing.T, what string, look func() bool) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); !look(); {
		if time.Now().After(deadline) {
			t.Fatalf("%s: not within 20 s", what)
		}
	}
}

// exchange sends a byte and reads it back.
func exchange(conn net.Conn, within time.Duration) bool {
	if conn.SetDeadline(time.Now().Add(within)) != nil {
		return false
	}
	if _, err := conn.Write([]byte{1}); err != nil {
		return false
	}
	_, err := conn.Read(make([]byte, 1))
	return err == nil
}

// A connection stalls without an error while the link is down, and continues when it is up again.
func TestUnplugStallsConnections(t *testing.T) {
	n := newNetwork(t)
	address := server(t, n, "a", 1)
	var conn net.Conn
	eventually(t, "a connection", func() (connected bool) {
		var err error
		conn, err = net.DialTimeout("tcp", address, time.Second)
		return err == nil
	})
	defer conn.Close()
	if !exchange(conn, 5*time.Second) {
		t.Fatal("no echo")
	}
	if err := n.Unplug("a"); err != nil {
		t.Fatal(err)
	}
	if exchange(conn, 300*time.Millisecond) {
		t.Error("echo although the link is down")
	}
	if err := n.Heal("a"); err != nil {
		t.Fatal(err)
	}
	if !exchange(conn, 20*time.Second) {
		t.Error("the connection did not recover")
	}
}

// TCP needs both directions, so neither of the two nodes can connect to the other. Other pairs are not affected.
func TestDropAffectsOnlyOnePair(t *testing.T) {
	n := newNetwork(t)
	a, b := server(t, n, "a", 1), server(t, n, "b", 2)
	eventually(t, "a reaches b", func() bool { return reaches(n, "a", b) })
	eventually(t, "b reaches a", func() bool { return reaches(n, "b", a) })
	drop := func(from, to string) {
		t.Helper()
		if err := n.Drop(from, to); err != nil {
			t.Fatal(err)
		}
	}
	drop("a", "b")
	if reaches(n, "a", b) || reaches(n, "b", a) {
		t.Error("connected although one direction is dropped")
	}
	if !reaches(n, "c", a) || !reaches(n, "c", b) {
		t.Error("a third node is cut off too")
	}
	if err := n.Pass("a", "b"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a reaches b again", func() bool { return reaches(n, "a", b) })
	drop("a", "b")
	drop("b", "a")
	drop("c", "b")
	if err := n.Heal("b"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "c reaches b after the healing", func() bool { return reaches(n, "c", b) })
	eventually(t, "a reaches b after the healing", func() bool { return reaches(n, "a", b) })
	if err := n.Drop("a", "unknown"); err == nil {
		t.Error("no error for an unknown node")
	}
}

// Only the owner of a network can recreate it.
func TestANetworkBelongsToItsOwner(t *testing.T) {
	n := newNetwork(t)
	if err := n.Recreate("another owner"); err == nil || !strings.Contains(err.Error(), t.Name()) {
		t.Errorf("%v: want an error that names the owner", err)
	}
	if err := n.Recreate(t.Name()); err != nil {
		t.Fatal(err)
	}
	if err := n.Remove(); err != nil {
		t.Fatal(err)
	}
	if err := n.Remove(); err != nil {
		t.Errorf("removed twice: %v", err)
	}
}
