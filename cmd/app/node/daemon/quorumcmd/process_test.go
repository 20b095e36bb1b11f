package quorumcmd_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/command"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/quorumcmd"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/freeport"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/transport"
	"github.com/skiffmq/skiff/test/harness"
)

// asQuorumd is the environment variable that makes the test binary run as quorumd.
const asQuorumd = "SKIFF_TEST_AS_QUORUMD"

func TestMain(m *testing.M) {
	if os.Getenv(asQuorumd) != "" {
		os.Unsetenv(asQuorumd)
		os.Exit(config.Report(os.Stderr, "quorumd", command.Of(quorumcmd.Program).Execute()))
	}
	os.Exit(m.Run())
}

// patience bounds every wait.
const patience = 30 * time.Second

// process is the test binary, run as quorumd.
type process struct {
	*harness.Process
	t     *testing.T
	id    int
	dir   string
	addr  string // address of the quorum listener
	admin string
}

// launch starts quorumd and does not wait for it.
func launch(t *testing.T, id int, dir, listen string, more ...string) *process {
	t.Helper()
	if testing.Short() {
		t.Skip("-short: starts processes")
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	args := append([]string{"--node-id", fmt.Sprint(id), "--data-dir", dir, "--listeners", "CONTROLLER://" +
		listen, "--admin", "127.0.0.1:0", "--log-format", "json"}, more...)
	cmd := exec.Command(self, args...)
	cmd.Env = append(os.Environ(), asQuorumd+"=1")
	return &process{Process: harness.StartProcess(t, cmd, ""), t: t, id: id, dir: dir}
}

// run starts quorumd and waits until it listens.
func run(t *testing.T, id int, dir, listen string, more ...string) *process {
	t.Helper()
	p := launch(t, id, dir, listen, more...)
	q := harness.AwaitQuorumd(t, int32(id), p.Process)
	p.addr, p.admin = q.Address, q.Admin
	return p
}

func (p *process) status() (s daemon.Status) {
	resp, err := http.Get("http://" + p.admin + "/status")
	if err != nil {
		return s
	}
	defer resp.Body.Close()
	if json.NewDecoder(resp.Body).Decode(&s) != nil || s.QuorumStatus == nil {
		return daemon.Status{QuorumStatus: &daemon.QuorumStatus{}}
	}
	return s
}

func (p *process) awaitReady() {
	p.t.Helper()
	p.Await(p.t, "being ready", func() bool { return p.status().Ready })
}

func voters(ps ...*process) []bootstrap.Voter {
	var out []bootstrap.Voter
	for _, p := range ps {
		out = append(out, bootstrap.Voter{NodeID: int32(p.id), Address: p.addr})
	}
	return out
}

func initQuorum(t *testing.T, ps ...*process) bootstrap.Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	result, err := bootstrap.Init(ctx, voters(ps...), bootstrap.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range ps {
		p.awaitReady()
	}
	return result
}

func startThree(t *testing.T) []*process {
	t.Helper()
	var ps []*process
	for id := 101; id <= 103; id++ {
		ps = append(ps, run(t, id, filepath.Join(t.TempDir(), fmt.Sprint(id)), freeAddress(t)))
	}
	initQuorum(t, ps...)
	return ps
}

// wantExit checks the exit code, that the error contains the words, and that a next step is printed.
func wantExit(t *testing.T, p *process, code int, words ...string) {
	t.Helper()
	if got := p.Wait(t); got != code {
		t.Errorf("exit code %d, want %d:\n%s", got, code, p.Output())
	}
	said := p.Line("quorumd: ")
	for _, w := range words {
		if !strings.Contains(said, w) {
			t.Errorf("%q does not say %q", said, w)
		}
	}
	if p.Line("fix: ") == "" {
		t.Errorf("no next step:\n%s", p.Output())
	}
}

func TestSwappedVolumesAreRefusedAndTheRestServes(t *testing.T) {
	ps := startThree(t)
	for _, p := range ps[1:] {
		if code := p.Stop(t, syscall.SIGTERM); code != 0 {
			t.Fatalf("SIGTERM: exit code %d", code)
		}
	}
	swapped := launch(t, 102, ps[2].dir, ps[1].addr)
	wantExit(t, swapped, 78, filepath.Join(ps[2].dir, "meta"), "102", "103")
	run(t, 102, ps[1].dir, ps[1].addr).awaitReady()
	ps[0].awaitReady()
}

// A node of another cluster is pointed at this cluster's addresses. It must exit, and this cluster must stay ready.
func TestNodeOfAnotherClusterExits(t *testing.T) {
	ours := startThree(t)
	theirs := startThree(t)
	lost, theirID := theirs[2], theirs[2].status().ClusterID
	for _, p := range theirs {
		p.Kill()
	}
	stray := launch(t, 103, lost.dir, lost.addr, "--peer", fmt.Sprintf("101@%s,102@%s", ours[0].addr, ours[1].addr))
	wantExit(t, stray, 78, filepath.Join(lost.dir, "meta"), theirID, ours[0].status().ClusterID)
	for _, p := range ours {
		if s := p.status(); !s.Ready {
			t.Errorf("node %d is not ready: %s", p.id, s.NotReadyReason)
		}
	}
}

func TestWipedDiskIsReportedOnceAndTheOthersServe(t *testing.T) {
	ps := startThree(t)
	ps[2].Kill()
	if err := os.RemoveAll(ps[2].dir); err != nil {
		t.Fatal(err)
	}
	wiped := run(t, 103, ps[2].dir, ps[2].addr)
	wiped.AwaitLine(t, "wiped or replaced")
	for range 5 { // each connection from a peer could repeat the log line
		dialAs(t, ps[0], ps[2], wiped.addr)
	}
	if errors := strings.Count(wiped.Output(), `"@level":"error"`); errors != 1 {
		t.Errorf("%d errors, want one:\n%s", errors, wiped.Output())
	}
	if s := wiped.status(); s.Ready || !strings.Contains(s.NotReadyReason, "skiff quorum replace") {
		t.Errorf("ready %t, %q", s.Ready, s.NotReadyReason)
	}
	for _, p := range ps[:2] {
		p.awaitReady()
	}
}

// raftID returns the Raft id that an initialised process has logged.
func (p *process) raftID() transport.PeerID {
	p.t.Helper()
	var fields struct {
		ID string `json:"raft_id"`
	}
	if err := json.Unmarshal([]byte(p.Line("quorum member started")), &fields); err != nil {
		p.t.Fatal(err)
	}
	id, err := transport.ParsePeerID(fields.ID)
	if err != nil {
		p.t.Fatal(err)
	}
	return id
}

// dialAs opens a Raft connection to addr with the identities of from and to, and expects a rejection.
func dialAs(t *testing.T, from, to *process, addr string) {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	preamble := transport.Preamble{
		Handshake: transport.Handshake{ClusterID: from.status().ClusterID}, From: from.raftID(), To: to.raftID(),
	}
	if _, err := c.Write(preamble.Encode()); err != nil {
		t.Fatal(err)
	}
	if a, err := transport.ReadResponse(c); err != nil || a.Result == transport.Accepted {
		t.Errorf("%+v, %v; want a refusal", a, err)
	}
}

func TestDifferingInitIsRefused(t *testing.T) {
	ps := startThree(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	_, err := bootstrap.Init(ctx, voters(ps[:2]...), bootstrap.Options{})
	var refused *exit.Error
	if !errors.As(err, &refused) || refused.Code != exit.CodeRefused || !strings.Contains(refused.Cause, ps[2].addr) {
		t.Errorf("%v", err)
	}
	if again, err := bootstrap.Init(ctx, voters(ps...), bootstrap.Options{}); err != nil || !again.AlreadyInitialised {
		t.Errorf("the same again: %+v, %v", again, err)
	}
}

func TestPortInUseEndsBeforeAnythingIsWritten(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dir := filepath.Join(t.TempDir(), "data")
	wantExit(t, launch(t, 101, dir, l.Addr().String()), 1, l.Addr().String(), "in use")
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("the directory was made: %v", err)
	}
}

func TestDirectoryInUse(t *testing.T) {
	p := run(t, 101, t.TempDir(), freeAddress(t))
	wantExit(t, launch(t, 101, p.dir, freeAddress(t)), 1, p.dir)
}

func TestUnwritableDirectory(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	wantExit(t, launch(t, 101, filepath.Join(file, "data"), freeAddress(t)), 1, file)
	if os.Getuid() == 0 {
		return // root ignores file permissions
	}
	readOnly := filepath.Join(dir, "read-only")
	if err := os.Mkdir(readOnly, 0o555); err != nil {
		t.Fatal(err)
	}
	wantExit(t, launch(t, 101, readOnly, freeAddress(t)), 1, readOnly)
}

func TestUnknownKeyIsRefused(t *testing.T) {
	p := launch(t, 101, t.TempDir(), freeAddress(t), "--set", "node.idd=1")
	wantExit(t, p, 2, "node.idd")
}

func TestSingleVoterEndsWithZeroAndComesBack(t *testing.T) {
	p := run(t, 101, t.TempDir(), freeAddress(t))
	first := initQuorum(t, p)
	if code := p.Stop(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d:\n%s", code, p.Output())
	}
	again := run(t, 101, p.dir, p.addr)
	again.awaitReady()
	if got := again.status().ClusterID; got != first.ClusterID {
		t.Errorf("cluster %s, then %s", first.ClusterID, got)
	}
}

// After the leader is killed and restarted, all nodes agree on lineage, metadata offset and digest.
func TestKilledLeaderIsReplacedAndComesBack(t *testing.T) {
	ps := startThree(t)
	at := -1
	for i, p := range ps {
		if s := p.status(); s.Active && s.PID == p.PID() {
			at = i
		}
	}
	if at < 0 {
		t.Fatal("no controller is active")
	}
	ps[at].Kill()
	other := ps[(at+1)%3]
	other.Await(t, "another active controller", func() bool {
		return other.status().Active || ps[(at+2)%3].status().Active
	})
	ps[at] = run(t, ps[at].id, ps[at].dir, ps[at].addr)
	ps[at].awaitReady()
	ps[at].Await(t, "agreement", func() bool {
		a, b, c := ps[0].status(), ps[1].status(), ps[2].status()
		same := func(x, y daemon.Status) bool {
			return x.Lineage == y.Lineage && x.MetadataOffset == y.MetadataOffset && x.Digest == y.Digest && x.Digest != ""
		}
		return same(a, b) && same(b, c)
	})
}

// Partial frames, other protocols and huge lengths on the quorum port must not cause an election.
func TestGarbageOnThePortIsHarmless(t *testing.T) {
	ps := startThree(t)
	term := ps[0].status().Term
	var conns []net.Conn
	for _, p := range ps {
		for _, garbage := range []string{
			"\xf5SRP", "\x7f\xff\xff\xff", "\x80\x00\x00\x00",
			"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\ngarbage", "GET / HTTP/1.1\r\n\r\n", "\x16\x03\x01", "",
		} {
			c, err := net.Dial("tcp", p.addr)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.Write([]byte(garbage)); err != nil {
				t.Error(err)
			}
			conns = append(conns, c)
		}
	}
	for _, c := range conns {
		if err := c.SetReadDeadline(time.Now().Add(patience)); err != nil {
			t.Fatal(err)
		}
		_, err := io.Copy(io.Discard, c)
		var timeout net.Error
		if errors.As(err, &timeout) && timeout.Timeout() {
			t.Error("a half-open connection was not closed")
		}
	}
	for _, p := range ps {
		if s := p.status(); !s.Ready || s.Term != term {
			t.Errorf("node %d: ready %t, term %d, was %d: %s", p.id, s.Ready, s.Term, term, s.NotReadyReason)
		}
	}
}

func TestMetricsOfAnEmptyNodeAndOfALeader(t *testing.T) {
	p := run(t, 101, t.TempDir(), freeAddress(t))
	read := func() string {
		resp, err := http.Get("http://" + p.admin + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var b strings.Builder
		s := bufio.NewScanner(resp.Body)
		for s.Scan() {
			b.WriteString(s.Text() + "\n")
		}
		return b.String()
	}
	for _, line := range []string{"skiff_raft_leader_known 0\n", "kafka_controller_kafkacontroller_activecontrollercount 0\n"} {
		if got := read(); !strings.Contains(got, line) {
			t.Errorf("an empty node has no %q:\n%s", line, got)
		}
	}
	initQuorum(t, p)
	for _, line := range []string{
		"skiff_raft_leader_known 1\n", "kafka_controller_kafkacontroller_activecontrollercount 1\n",
		"skiff_raft_append_seconds_count ", "raft_apply ",
	} {
		if got := read(); !strings.Contains(got, line) {
			t.Errorf("a leader has no %q:\n%s", line, got)
		}
	}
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
