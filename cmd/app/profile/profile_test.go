package profile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/internal/exit"
)

const valid = "version: 1\ncurrent: prod\nprofiles:\n  prod:\n    controllers: [c1:9093]\n    command_config: /etc/skiff/ops.properties\n"

// damaged maps a part of the expected error to a file.
var damaged = map[string]string{
	"line 1":                    "profiles: [",
	"control characters":        "\x00\x01",
	"field password not found":  valid + "    password: x\n",
	"version 2":                 "version: 2\nclusters: {}\n",
	`"gone" does not exist`:     strings.Replace(valid, "current: prod", "current: gone", 1),
	`address "c1"`:              strings.Replace(valid, "c1:9093", "c1", 1),
	"want an absolute path":     strings.Replace(valid, "/etc/skiff/", "", 1),
	"profile empty has no addr": valid + "  empty:\n",
	"larger than allowed":       strings.Repeat("#", fileBytesMax+1),
}

func add(name string) func(*File) error {
	return func(f *File) error {
		f.Profiles[name] = Profile{Controllers: []string{"c1:9093"}}
		return nil
	}
}

func TestDamagedFileGetsOneErrorAndIsNeverOverwritten(t *testing.T) {
	path := filepath.Join(t.TempDir(), "profiles.yaml")
	for want, text := range damaged {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		err := Update(t.Context(), path, add("new"))
		if exit.CodeOf(err) != exit.CodeUsage || !strings.Contains(err.Error(), want) ||
			!strings.Contains(err.Error(), path) || strings.Contains(err.Error(), "\n") {
			t.Errorf("got %v, want one line with the path and %q", err, want)
		}
		if data, err := os.ReadFile(path); err != nil || string(data) != text {
			t.Errorf("%s: the file has changed (%v)", want, err)
		}
	}
}

func TestFileIsPrivate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "skiff", "profiles.yaml")
	if err := Update(t.Context(), path, add("prod")); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]os.FileMode{path: 0o600, filepath.Dir(path): 0o700} {
		if info, err := os.Stat(name); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v, want mode %o", name, info, err, want)
		}
	}
	if err := os.Chmod(path, 0o666); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(path); err == nil || !strings.Contains(err.Error(), "other users can change") {
		t.Errorf("got %v", err)
	}
}

func TestConcurrentUpdatesThroughALinkLoseNothing(t *testing.T) {
	dir := t.TempDir()
	paths := []string{filepath.Join(dir, "file"), filepath.Join(dir, "link")}
	if err := os.Symlink("file", paths[1]); err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for i := range 6 {
		all.Go(func() {
			if err := Update(t.Context(), paths[i%2], add(fmt.Sprint("p", i))); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if f, err := Read(paths[0]); err != nil || len(f.Profiles) != 6 {
		t.Errorf("got %+v, %v, want 6 profiles", f, err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(valid)
	for _, text := range damaged {
		f.Add(text[:min(len(text), 1000)])
	}
	f.Fuzz(func(t *testing.T, text string) {
		first, err := parse([]byte(text))
		if err != nil {
			return
		}
		data, err := yaml.Marshal(first)
		if err != nil {
			t.Fatal(err)
		}
		second, err := parse(data)
		if err != nil || fmt.Sprint(first) != fmt.Sprint(second) {
			t.Fatalf("%+v was written and read as %+v, %v", first, second, err)
		}
	})
}
