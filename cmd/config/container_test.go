package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestContainer runs testdata/container.txt. An input line is a variable, or "PATH: CONTENT" for a file in the container.
func TestContainer(t *testing.T) {
	datadriven.RunTest(t, "testdata/container.txt", func(t *testing.T, d *datadriven.TestData) string {
		root := t.TempDir()
		var environ []string
		for line := range strings.Lines("/proc/self/mounts: overlay /\n/proc/self/mounts: volume /var/lib/skiff\n" + d.Input + "\n") {
			if path, content, isFile := strings.Cut(line, ": "); isFile {
				appendToFile(t, filepath.Join(root, path), content)
			} else {
				environ = append(environ, strings.ReplaceAll(line, "$ROOT", root))
			}
		}
		var out strings.Builder
		c, err := LoadContainer(root, environ)
		if err != nil {
			fmt.Fprintf(&out, "exit %d\n", Report(&out, "skiff", err))
			return strings.ReplaceAll(out.String(), root, "")
		}
		fmt.Fprintf(&out, "voters %v, cluster id %q\n", c.Voters, c.ClusterID)
		for _, node := range c.Nodes() {
			// Print what the child process reads from its environment.
			child, err := Load(node.Values.role, Input{Env: node.Values.Environ()})
			if err != nil {
				t.Fatal(err)
			}
			for _, v := range child.All() {
				if d.HasArg(v.Key.Name) {
					fmt.Fprintf(&out, "%s %s=%s\n", child.role, v.Key.Name, v.Text)
				}
			}
		}
		return strings.ReplaceAll(out.String(), root, "") + strings.Join(c.Warnings, "\n")
	})
}

func appendToFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString(content); err != nil {
		t.Fatal(err)
	}
}
