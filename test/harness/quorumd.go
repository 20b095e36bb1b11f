package harness

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// Quorumd is a quorum node outside of `skiff up`, for example one that will join a cluster.
type Quorumd struct {
	ID int32
	// Address and Admin are host:port of its quorum port and its admin server.
	Address, Admin string
	// Process is killed when the test ends.
	Process *os.Process
}

// StartQuorumd starts an empty node on free ports, and waits until it listens.
func StartQuorumd(t testing.TB, id int32) *Quorumd {
	t.Helper()
	dir := NewDir(t)
	log, err := os.Create(filepath.Join(dir, "quorumd.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.CommandContext(t.Context(), Binary(t), "quorumd", "--node-id", fmt.Sprint(id), "--data", filepath.Join(dir, "data"),
		"--listeners", "CONTROLLER://127.0.0.1:0", "--admin", "127.0.0.1:0", "--log-format", "json")
	cmd.Stdout, cmd.Stderr = log, log
	if err := run.children.Start(cmd); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() }) //nolint:errcheck // the end of the test has killed it
	q := &Quorumd{ID: id, Process: cmd.Process}
	Eventually(t, time.Minute, "quorumd listens", func() error { return q.readAddresses(log.Name()) })
	return q
}

func (q *Quorumd) readAddresses(log string) error {
	text, err := os.ReadFile(log)
	if err != nil {
		return err
	}
	for line := range bytes.Lines(text) {
		var event struct {
			Message string `json:"@message"`
			Address string `json:"address"`
			Admin   string `json:"admin"`
		}
		if json.Unmarshal(line, &event) == nil && event.Message == "quorumd starting" {
			q.Address, q.Admin = event.Address, event.Admin
			return nil
		}
	}
	return fmt.Errorf("no address in the log: %s", text)
}

// String returns ID@HOST:PORT.
func (q *Quorumd) String() string { return fmt.Sprintf("%d@%s", q.ID, q.Address) }
