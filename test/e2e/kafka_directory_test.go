package e2e

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

// describeTree lists the names, modes and modification times below dir.
func describeTree(t *testing.T, dir string) string {
	t.Helper()
	var text strings.Builder
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			fmt.Fprintln(&text, path, info.Mode(), info.ModTime())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return text.String()
}

func TestADirectoryOfKafkaIsRefusedBeforeAnythingIsWritten(t *testing.T) {
	t.Parallel()
	const node = " --node-id 1 --controllers 127.0.0.1:1 --set admin.listeners= --set listeners=PLAINTEXT://127.0.0.1:0"
	for _, command := range []string{
		"brokerd --data-dir kafka" + node,
		"brokerd --data-dir new,kafka" + node,
		"brokerd --data-dir kafka/skiff" + node,
		"brokerd --data-dir new --set metadata.log.dir=kafka" + node,
		"quorumd --data-dir kafka" + node,
		"quorumd --set log.dirs=new --set metadata.log.dir=kafka" + node,
		"quorumd --data-dir new --set snapshot.archive.dir=kafka/archive" + node,
		"up --port 0 --data kafka",
	} {
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, "kafka", "orders-0"), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "kafka", "meta.properties"),
			[]byte("version=1\nnode.id=1\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		before := describeTree(t, dir)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		cmd := exec.CommandContext(ctx, harness.Binary(t), strings.Fields(command)...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		cancel()
		if code := cmd.ProcessState.ExitCode(); code != exitRefused {
			t.Fatalf("%s: %v, want exit code %d:\n%s", command, err, exitRefused, out)
		}
		requireSentences(t, string(out), "kafka contains data of Apache Kafka")
		if after := describeTree(t, dir); after != before {
			t.Errorf("%s changed the directories from\n%sto\n%s", command, before, after)
		}
	}
}
