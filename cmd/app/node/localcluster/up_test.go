package localcluster

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/internal/exit"
)

func TestReadyFileTellsHowToReachTheCluster(t *testing.T) {
	o := options(t.TempDir())
	o.Brokers = 2
	r := begin(t, o)
	r.ready()
	data, err := os.ReadFile(o.ReadyFile)
	if err != nil {
		t.Fatal(err)
	}
	var ready Ready
	if err := json.Unmarshal(data, &ready); err != nil {
		t.Fatal(err)
	}
	if len(ready.BootstrapServers) != 2 || len(ready.Controllers) != 1 ||
		ready.PID != os.Getpid() || len(ready.Nodes) != 3 {
		t.Fatalf("got %+v", ready)
	}
	for i, want := range []struct {
		name, role string
		id         int32
	}{{"c1", Quorum, 101}, {"b1", Broker, 1}, {"b2", Broker, 2}} {
		n := ready.Nodes[i]
		if n.Name != want.name || n.Role != want.role || n.ID != want.id ||
			n.State != Running || !alive(n.PID) || n.Data != filepath.Join(o.Data, n.Name) {
			t.Errorf("node %+v, want %+v", n, want)
		}
	}
	pids := []int{ready.Nodes[0].PID, ready.Nodes[1].PID, ready.Nodes[2].PID}
	r.stop()
	if slices.ContainsFunc(pids, alive) {
		t.Error("a child is still running")
	}
	if _, err := os.Stat(o.ReadyFile); err == nil {
		t.Error("the ready file is still there")
	}
}

func TestBrokersStopBeforeTheQuorum(t *testing.T) {
	o := options(t.TempDir())
	r := begin(t, o)
	r.ready()
	r.stop()
	when := func(node string) string {
		data, err := os.ReadFile(layout{dir: r.options.Data}.log(node))
		if err != nil {
			t.Fatal(err)
		}
		_, after, found := strings.Cut(string(data), "stopped ")
		if !found {
			t.Fatalf("%s did not stop in order: %s", node, data)
		}
		return strings.TrimSpace(after)
	}
	if broker, quorum := when("b1"), when("c1"); broker >= quorum {
		t.Errorf("broker stopped at %s, quorum at %s", broker, quorum)
	}
}

func TestUpContinuesWithItsPorts(t *testing.T) {
	o := options(t.TempDir())
	r := begin(t, o)
	r.ready()
	before, err := ReadState(o.Data)
	if err != nil {
		t.Fatal(err)
	}
	r.stop()
	o.Controllers, o.Brokers, o.Port = Unset, 2, Unset
	o.Init = func(context.Context, []Spec) error { t.Error("initialised twice"); return nil }
	r = begin(t, o)
	r.ready()
	after, err := ReadState(o.Data)
	if err != nil {
		t.Fatal(err)
	}
	if !after.Initialised || !slices.Equal(after.Nodes[:2], before.Nodes) ||
		len(after.Nodes) != 3 || after.Nodes[2].Name != "b2" {
		t.Errorf("before %+v, after %+v", before, after)
	}
	r.stop()
}

func TestUpContinuesWithItsRacks(t *testing.T) {
	o := options(t.TempDir())
	o.Brokers, o.Racks = 2, []string{"a", "b", "c"}
	r := begin(t, o)
	r.ready()
	r.stop() // the table is printed after the ready file is written
	if out := r.stdout.String(); !strings.Contains(out, "RACK") {
		t.Errorf("the table has no racks:\n%s", out)
	}
	for _, other := range [][]string{{"a", "b"}, {"b", "a", "c"}} {
		o.Racks = other
		if err := begin(t, o).wait(); exit.CodeOf(err) != exit.CodeUsage || !strings.Contains(err.Error(), "has a,b,c") {
			t.Errorf("%q: %v", other, err)
		}
	}
	o.Brokers, o.Racks = 4, nil
	r = begin(t, o)
	r.ready()
	for name, rack := range map[string]string{"c1": "", "b1": "a", "b2": "b", "b3": "c", "b4": "a"} {
		if n := r.node(name); n.Rack != rack {
			t.Errorf("%s is in rack %q, want %q", name, n.Rack, rack)
		}
	}
	r.stop()
}

func TestUpRefusesToMakeAnotherClusterOfOldData(t *testing.T) {
	o := options(t.TempDir())
	r := begin(t, o)
	r.ready()
	r.stop()
	for name, change := range map[string]func(*Options){
		"controllers": func(o *Options) { o.Controllers = 3 },
		"brokers":     func(o *Options) { o.Brokers = 0 },
		"port":        func(o *Options) { o.Port = 9092 },
		"racks":       func(o *Options) { o.Racks = []string{"a"} },
	} {
		other := o
		change(&other)
		if err := begin(t, other).wait(); exit.CodeOf(err) != exit.CodeUsage {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSecondUpIsRefused(t *testing.T) {
	o := options(t.TempDir())
	r := begin(t, o)
	r.ready()
	second := o
	second.ReadyFile = ""
	err := begin(t, second).wait()
	if exit.CodeOf(err) != exit.CodeFailed || !strings.Contains(err.Error(), "pid "+strconv.Itoa(os.Getpid())) {
		t.Errorf("got %v", err)
	}
	if r.node("b1").State != Running {
		t.Error("the first cluster was disturbed")
	}
	r.stop()
}

func TestTakenPortStartsNothing(t *testing.T) {
	o := options(t.TempDir())
	r := begin(t, o)
	r.ready()
	r.stop()
	state, err := ReadState(o.Data)
	if err != nil {
		t.Fatal(err)
	}
	taken, err := net.Listen("tcp", state.Nodes[1].Admin())
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	logsBefore := logged(t, o.Data, "c1", "\n")
	err = begin(t, o).wait()
	if exit.CodeOf(err) != exit.CodeFailed ||
		!strings.Contains(err.Error(), state.Nodes[1].Admin()+" (b1)") || strings.Contains(err.Error(), "\n") {
		t.Errorf("got %v", err)
	}
	if logged(t, o.Data, "c1", "\n") != logsBefore {
		t.Error("something was started")
	}
}

func TestBrokenChildIsStartedAgain(t *testing.T) {
	o := options(t.TempDir())
	r := begin(t, o)
	r.ready()
	plant(t, o.Data, "b1", "exit", "70")
	r.do("b1", Restart)
	eventually(t, "two restarts", func() bool { return r.node("b1").Restarts >= 2 })
	if err := os.Remove(filepath.Join(o.Data, "b1", "exit")); err != nil {
		t.Fatal(err)
	}
	r.awaitAdmin("b1")
	if !r.stderr.has("b1 failed (exit status 70)") || !r.stderr.has("told to") {
		t.Errorf("stderr: %s", r.stderr)
	}
	r.stop()
}

func TestRefusedAndFailedChildrenStayDown(t *testing.T) {
	for code, state := range map[string]string{"78": Refused, "1": Failed} {
		t.Run(state, func(t *testing.T) {
			o := options(t.TempDir())
			r := begin(t, o)
			r.ready()
			plant(t, o.Data, "b1", "exit", code)
			r.do("b1", Restart)
			eventually(t, state, func() bool { return r.node("b1").State == state })
			if n := r.node("b1"); n.PID != 0 || n.Restarts != 0 || n.LastExit != "exit status "+code {
				t.Errorf("got %+v", n)
			}
			if !r.stderr.has("stays down") || !r.stderr.has("told to") {
				t.Errorf("stderr: %s", r.stderr)
			}
			r.stop()
		})
	}
}

func TestUpFailsIfAChildDoesNotStart(t *testing.T) {
	for code, want := range map[string]int{"78": exit.CodeRefused, "2": exit.CodeFailed} {
		o := options(t.TempDir())
		plant(t, o.Data, "b1", "exit", code)
		r := begin(t, o)
		err := r.wait()
		if exit.CodeOf(err) != want || !strings.Contains(err.Error(), "told to") {
			t.Errorf("exit %s: got %v (%d)", code, err, exit.CodeOf(err))
		}
	}
}

func TestInitEndsWhenAQuorumNodeDies(t *testing.T) {
	o := options(t.TempDir())
	plant(t, o.Data, "c1", "exit", "1")
	o.Init = func(ctx context.Context, _ []Spec) error {
		<-ctx.Done()
		return ctx.Err()
	}
	err := begin(t, o).wait()
	if exit.CodeOf(err) != exit.CodeFailed || !strings.Contains(err.Error(), "c1 did not start") {
		t.Errorf("got %v", err)
	}
}

func TestNeverReadyNodeIsNamed(t *testing.T) {
	o := options(t.TempDir())
	plant(t, o.Data, "b1", "shy", "")
	o.Wait = 2_000_000_000
	err := begin(t, o).wait()
	if exit.CodeOf(err) != exit.CodeFailed || !strings.Contains(err.Error(), "b1 among them: too shy") {
		t.Errorf("got %v", err)
	}
}

func TestEndBeforeReadyIsNoFailure(t *testing.T) {
	o := options(t.TempDir())
	plant(t, o.Data, "b1", "shy", "")
	r := begin(t, o)
	eventually(t, "running", func() bool {
		nodes, err := r.client.List(context.Background())
		return err == nil && nodes[len(nodes)-1].State == Running
	})
	r.stop()
}

func TestNodeVerbs(t *testing.T) {
	o := options(t.TempDir())
	r := begin(t, o)
	r.ready()
	first := r.node("b1").PID

	if n := r.do("b1", Pause); n.State != Paused || n.PID != first {
		t.Errorf("pause: %+v", n)
	}
	if n := r.do("b1", Resume); n.State != Running || n.PID != first {
		t.Errorf("resume: %+v", n)
	}
	if n := r.do("b1", Kill); n.State != Stopped || n.PID != 0 || n.LastExit != "signal: killed" || alive(first) {
		t.Errorf("kill: %+v", n)
	}
	if _, err := r.client.Do(context.Background(), "b1", Kill, false); exit.CodeOf(err) != exit.CodeFailed {
		t.Errorf("kill without a process: %v", err)
	}
	second := r.do("b1", Restart)
	if second.State != Running || second.PID == first || second.Restarts != 0 {
		t.Errorf("restart: %+v", second)
	}
	r.awaitAdmin("b1")
	r.do("b1", Pause)
	if n := r.do("b1", Stop); n.State != Stopped || n.LastExit != "exit status 0" {
		t.Errorf("stop of a paused node: %+v", n)
	}
	if n := r.do("b1", Stop); n.State != Stopped {
		t.Errorf("stop of a stopped node: %+v", n)
	}
	r.do("b1", Restart)
	r.do("b1", Pause)
	if n := r.do("b1", Kill); n.State != Stopped {
		t.Errorf("kill of a paused node: %+v", n)
	}
	for _, c := range [][2]string{{"b9", Kill}, {"b1", "dance"}} {
		if _, err := r.client.Do(context.Background(), c[0], c[1], false); exit.CodeOf(err) != exit.CodeUsage {
			t.Errorf("%v: %v", c, err)
		}
	}
	r.stop()
}

// A typo in a later name must not affect the first node.
func TestAllNamesAreValidatedFirst(t *testing.T) {
	r := begin(t, options(t.TempDir()))
	r.ready()
	r.do("c1", Stop)
	before := r.node("b1")
	for _, c := range []struct {
		verb  string
		names []string
		says  string
	}{
		{Kill, []string{"b1", "zzz"}, `unknown node "zzz"`}, {Restart, []string{"b1", "zzz"}, `unknown node "zzz"`},
		{Isolate, []string{"b1", ""}, "unknown node"}, {Pause, []string{"b1", "b1"}, "b1 is listed twice"},
		{Kill, []string{"b1", "c1"}, "c1 is not running"},
	} {
		done, err := r.client.DoAll(t.Context(), c.names, c.verb, false)
		if err == nil || !strings.Contains(err.Error(), c.says) || len(done) > 0 {
			t.Errorf("%s %q: %v, %v", c.verb, c.names, done, err)
		}
		if now := r.node("b1"); now.PID != before.PID || now.State != Running {
			t.Fatalf("%s %q: b1 was %+v and is %+v", c.verb, c.names, before.View, now.View)
		}
	}
	if done, err := r.client.DoAll(t.Context(), []string{"b1"}, Kill, false); err != nil ||
		len(done) != 1 || done[0].PID != 0 {
		t.Errorf("%+v, %v", done, err)
	}
	r.stop()
}

// A node is not killed if another process responds on its admin port.
func TestKillVerifiesTheProcessID(t *testing.T) {
	o := options(t.TempDir())
	r := begin(t, o)
	r.ready()
	if err := syscall.Kill(r.node("b1").PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	eventually(t, "killed from outside and reported", func() bool { return r.node("b1").State == Failed })
	plant(t, o.Data, "b1", "wrong-pid", "")
	n := r.do("b1", Restart)
	eventually(t, "the admin port responds", func() bool { _, err := ReadStatus(t.Context(), n.Admin); return err == nil })
	if _, err := r.client.Do(t.Context(), "b1", Kill, false); err == nil ||
		!strings.Contains(err.Error(), "belongs to pid 1") || !alive(n.PID) {
		t.Errorf("got %v, want a refusal and a running process", err)
	}
	r.stop()
}

func TestDeafChildIsKilledOnAbort(t *testing.T) {
	o := options(t.TempDir())
	plant(t, o.Data, "b1", "deaf", "")
	r := begin(t, o)
	r.ready()
	pid := r.node("b1").PID
	r.end()
	r.abort()
	if err := r.wait(); err != nil {
		t.Errorf("up: %v", err)
	}
	if alive(pid) {
		t.Error("the deaf child is still running")
	}
}

func TestClientWithoutUpSaysHow(t *testing.T) {
	c, err := NewClient(filepath.Join(t.TempDir(), strings.Repeat("long", 30)))
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.List(context.Background())
	if exit.CodeOf(err) != exit.CodeFailed || !strings.Contains(err.Error(), "cannot reach skiff up") {
		t.Errorf("got %v", err)
	}
}
