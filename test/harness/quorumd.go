package harness

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
)

// Quorumd is a quorum node outside of `skiff up`, for example one that will join a cluster.
type Quorumd struct {
	ID int32
	// Address and Admin are host:port of its quorum port and its admin server.
	Address, Admin string
	*Process
}

// StartQuorumd starts an empty node on free ports, and waits until it listens.
func StartQuorumd(t testing.TB, id int32) *Quorumd {
	t.Helper()
	dir := NewDir(t)
	cmd := exec.Command(Binary(t), "quorumd", "--node-id", fmt.Sprint(id), "--data-dir", filepath.Join(dir, "data"),
		"--listeners", "CONTROLLER://127.0.0.1:0", "--admin", "127.0.0.1:0", "--log-format", "json")
	return AwaitQuorumd(t, id, StartProcess(t, cmd, filepath.Join(dir, "quorumd.log")))
}

// AwaitQuorumd waits until a quorumd that logs in JSON listens.
func AwaitQuorumd(t testing.TB, id int32, p *Process) *Quorumd {
	t.Helper()
	var event struct{ Address, Admin string }
	if err := json.Unmarshal([]byte(p.AwaitLine(t, "quorumd starting")), &event); err != nil {
		t.Fatal(err)
	}
	return &Quorumd{ID: id, Address: event.Address, Admin: event.Admin, Process: p}
}

// String returns ID@HOST:PORT.
func (q *Quorumd) String() string { return fmt.Sprintf("%d@%s", q.ID, q.Address) }
