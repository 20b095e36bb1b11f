package raftstore_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/skiffmq/skiff/internal/freeport"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

var everyWrite = flag.Bool("vote.every", false, "kill at every write of a vote, not only at some")

// nodeVariable makes the test binary run as a node. Its value is "id;directory;address".
const nodeVariable = "SKIFF_TEST_NODE"

func TestMain(m *testing.M) {
	if spec := os.Getenv(nodeVariable); spec != "" {
		fmt.Fprintln(os.Stderr, "the node ended:", runNode(spec))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// runNode runs a node until it is killed or its parent exits.
func runNode(spec string) error {
	part := strings.Split(spec, ";")
	id, err := strconv.Atoi(part[0])
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", part[2])
	if err != nil {
		return err
	}
	node, err := quorum.Open(quorum.Config{
		NodeID: int32(id), DataDir: part[1], Advertised: quorum.Endpoint{Host: "127.0.0.1"},
		Defaults: controller.KafkaDefaults(),
		Logger:   hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Output: os.Stderr}),
	}, listener)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		_, _ = os.Stdin.Read(make([]byte, 1)) // returns when the parent exits
	}()
	return node.Run(ctx)
}

// voter is one node as a process.
type voter struct {
	id        int32
	dir, addr string
	cmd       *exec.Cmd
	ended     chan struct{}
}

// voters is a quorum of processes and the votes found on their disks.
type voters struct {
	t     *testing.T
	nodes []*voter
	// cast maps voter and term to the candidate.
	cast map[string]string
}

func startVoters(t *testing.T) *voters {
	v, dir := &voters{t: t, cast: map[string]string{}}, t.TempDir()
	t.Cleanup(func() {
		for _, n := range v.nodes {
			v.kill(n)
		}
	})
	var plan []bootstrap.Voter
	for id := int32(101); id <= 103; id++ {
		n := &voter{id: id, dir: filepath.Join(dir, fmt.Sprint(id)), addr: freeAddress(t)}
		v.nodes = append(v.nodes, n)
		v.start(n)
		plan = append(plan, bootstrap.Voter{NodeID: id, Address: n.addr})
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	v.await("init", func() bool { _, err := bootstrap.Init(ctx, plan, bootstrap.Options{}); return err == nil })
	return v
}

// freeAddress returns an unused address. A node keeps it across restarts.
func freeAddress(t *testing.T) string {
	t.Helper()
	address, err := freeport.Address()
	if err != nil {
		t.Fatal(err)
	}
	return address
}

func (n *voter) logFile() string { return n.dir + ".log" }

func (v *voters) start(n *voter) {
	v.t.Helper()
	log, err := os.OpenFile(n.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		v.t.Fatal(err)
	}
	defer log.Close()
	n.cmd = exec.Command(os.Args[0]) //nolint:gosec // the test binary itself
	n.cmd.Env = append(os.Environ(), nodeVariable+"="+fmt.Sprintf("%d;%s;%s", n.id, n.dir, n.addr))
	n.cmd.Stderr = log
	if _, err := n.cmd.StdinPipe(); err != nil {
		v.t.Fatal(err)
	}
	if err := n.cmd.Start(); err != nil {
		v.t.Fatal(err)
	}
	cmd, ended := n.cmd, make(chan struct{})
	n.ended = ended
	go func() {
		defer close(ended)
		_ = cmd.Wait() // it was killed
	}()
}

func (v *voters) kill(n *voter) {
	_ = n.cmd.Process.Kill() // it may be gone already
	<-n.ended
}

func (v *voters) await(what string, ok func() bool) {
	v.t.Helper()
	for deadline := time.Now().Add(time.Minute); !ok(); {
		if time.Now().After(deadline) {
			v.t.Fatalf("timed out waiting for %s", what)
		}
		<-time.After(5 * time.Millisecond)
	}
}

// leader waits for an active controller with two ready followers and returns it.
func (v *voters) leader() *voter {
	v.t.Helper()
	var leader *voter
	v.await("a leader with two followers", func() bool {
		leader = nil
		followers := 0
		for _, n := range v.nodes {
			switch s := n.status(v.t.Context()); {
			case s.GetActive():
				leader = n
			case s.GetReady() && s.GetActiveController() != "":
				followers++
			}
		}
		return leader != nil && followers == 2
	})
	return leader
}

func (n *voter) status(ctx context.Context) *quorumv1.StatusResponse {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	conn, err := grpc.NewClient("passthrough:///"+n.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil
	}
	defer conn.Close()
	s, err := quorumv1.NewQuorumServiceClient(conn).Status(ctx, &quorumv1.StatusRequest{})
	if err != nil {
		return nil
	}
	return s
}

// killAt attaches strace, which kills the node at a thread's nth use of the system call.
func (v *voters) killAt(n *voter, call string, nth int) (stop func()) {
	v.t.Helper()
	var said bytes.Buffer
	pid := n.cmd.Process.Pid
	strace := exec.Command("strace", "-f", "-o", os.DevNull, "-p", strconv.Itoa(pid), "-e", "trace="+call,
		"-e", fmt.Sprintf("inject=%s:signal=KILL:when=%d", call, nth))
	strace.Stderr = &said
	if err := strace.Start(); err != nil {
		v.t.Fatal(err)
	}
	v.await("strace", func() bool { return traced(pid) })
	return func() {
		_ = strace.Process.Signal(os.Interrupt) // it may have exited with the node
		_ = strace.Wait()
	}
}

// traced reports whether strace is attached to every thread.
func traced(pid int) bool {
	tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	if err != nil || len(tasks) == 0 {
		return false
	}
	for _, task := range tasks {
		status, err := os.ReadFile(task)
		if err == nil && bytes.Contains(status, []byte("TracerPid:\t0\n")) {
			return false
		}
	}
	return true
}

// A node is killed at its nth write or sync during an election. The vote on its disk must name a candidate of that
// term, and must never change within a term.
func TestVoteIsWholeWhereverItsProcessIsKilled(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: runs strace")
	}
	if err := exec.Command("strace", "-qq", "-o", os.DevNull, "-e", "trace=none", "true").Run(); err != nil {
		if os.Getenv("SKIFF_CI") != "" {
			t.Fatalf("strace cannot trace here: %v", err)
		}
		t.Skipf("strace cannot trace here: %v", err)
	}
	writes := []int{3}
	if *everyWrite {
		writes = []int{1, 2, 3, 4, 5, 6, 7, 8}
	}
	v := startVoters(t)
	killed := 0
	for _, call := range []string{"pwrite64", "fdatasync"} {
		for _, nth := range writes {
			for _, candidate := range []bool{true, false} {
				if v.killWhileVoting(call, nth, candidate) {
					killed++
				}
			}
		}
	}
	t.Logf("%d kills while a node voted; %d votes were found", killed, len(v.cast))
	if killed == 0 || len(v.cast) == 0 {
		t.Error("no node was killed, or no vote was found")
	}
}

// killWhileVoting kills the leader, and then the candidate or the voter at its nth system call. It returns false if the
// node never reached that call.
func (v *voters) killWhileVoting(call string, nth int, candidate bool) bool {
	v.t.Helper()
	leader := v.leader()
	var others []*voter
	for _, n := range v.nodes {
		if n != leader {
			others = append(others, n)
		}
	}
	victim := others[1]
	if candidate {
		victim = others[0]
	}
	stop := v.killAt(victim, call, nth)
	v.kill(leader)
	gone := false
	select {
	case <-victim.ended:
		gone = true
	case <-time.After(time.Second): // it voted with fewer calls
	}
	stop()
	v.kill(victim)
	v.checkStore(leader)
	v.checkStore(victim)
	v.start(leader)
	v.start(victim)
	return gone
}

// checkStore verifies the vote on a killed node's disk.
func (v *voters) checkStore(n *voter) {
	v.t.Helper()
	b, err := readBallot(n.dir)
	if err != nil {
		v.t.Fatal(err)
	}
	if err := v.check(fmt.Sprint(n.id), b, v.stood); err != nil {
		v.t.Errorf("node %d: %v", n.id, err)
	}
}

// ballot is the term and vote in a node's store.
type ballot struct {
	current   uint64 // the node's term
	term      uint64 // term of the vote, or 0
	candidate string
}

func readBallot(dir string) (b ballot, err error) {
	store, err := raftboltdb.New(raftboltdb.Options{
		Path:        filepath.Join(dir, raftstore.DirName, raftstore.BoltFileName),
		BoltOptions: &bbolt.Options{Timeout: 2 * time.Second, ReadOnly: true},
	})
	if err != nil {
		return b, err
	}
	defer store.Close()
	if b.current, err = store.GetUint64(raftstore.KeyCurrentTerm); err != nil {
		return b, err
	}
	vote, err := store.Get(raftstore.VoteKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return b, nil
	}
	if err == nil && len(vote) < 8 {
		err = fmt.Errorf("a vote of %d bytes", len(vote))
	}
	if err != nil {
		return b, err
	}
	b.term, b.candidate = binary.BigEndian.Uint64(vote), string(vote[8:])
	return b, nil
}

// check verifies a ballot against the term's candidates and the node's earlier ballots.
func (v *voters) check(voter string, b ballot, stood func(candidate string, term uint64) bool) error {
	if b.term == 0 {
		return nil
	}
	key := fmt.Sprintf("%s in term %d", voter, b.term)
	before, known := v.cast[key]
	v.cast[key] = b.candidate
	switch {
	case b.term > b.current:
		return fmt.Errorf("a vote in term %d in a store of term %d", b.term, b.current)
	case known && before != b.candidate:
		return fmt.Errorf("the vote in term %d changed from %s to %s", b.term, before, b.candidate)
	case !stood(b.candidate, b.term):
		return fmt.Errorf("the vote in term %d is for %s, which was not a candidate", b.term, b.candidate)
	}
	return nil
}

// stood reports whether a node logged its candidacy for the term. It does so before it writes its own vote.
func (v *voters) stood(candidate string, term uint64) bool {
	said := regexp.MustCompile(fmt.Sprintf(`voting for self: term=%d id=%s\b`, term, regexp.QuoteMeta(candidate)))
	for _, n := range v.nodes {
		log, err := os.ReadFile(n.logFile())
		if err != nil {
			v.t.Fatal(err)
		}
		if said.Match(log) {
			return true
		}
	}
	return false
}

// The checker must detect each of the three kinds of invalid ballot.
func TestDoctoredBallotsAreFound(t *testing.T) {
	stood := func(candidate string, term uint64) bool {
		return candidate == "a" && term == 5 || candidate == "b" && term == 6
	}
	cases := map[string]struct {
		ballots []ballot
		wrong   bool // whether the last ballot is invalid
	}{
		"never voted":                          {[]ballot{{current: 4}}, false},
		"for one who stood":                    {[]ballot{{5, 5, "a"}, {6, 5, "a"}, {6, 6, "b"}}, false},
		"the term of one, the name of another": {[]ballot{{5, 5, "a"}, {6, 6, "a"}}, true},
		"ahead of its own term":                {[]ballot{{4, 5, "a"}}, true},
		"changed within a term":                {[]ballot{{5, 5, "b"}, {5, 5, "a"}}, true},
	}
	for name, c := range cases {
		v := &voters{t: t, cast: map[string]string{}}
		var err error
		for _, b := range c.ballots {
			err = v.check("101", b, stood)
		}
		if (err != nil) != c.wrong {
			t.Errorf("%s: %v", name, err)
		}
	}
}
