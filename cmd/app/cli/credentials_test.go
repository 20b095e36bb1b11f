package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A command that makes its own client would ignore --command-config, and fail only on a secured cluster.
func TestCommandsDialInOnePlace(t *testing.T) {
	ownClient := regexp.MustCompile(`client\.New\(|grpc\.NewClient\(|kgo\.SeedBrokers\(`)
	setsTLS := regexp.MustCompile(`\.QuorumTLS\(\)|( |voters\.)Init\(ctx, |bootstrapOptions\(`)
	for _, path := range commandSources(t) {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		switch text := string(data); {
		case ownClient.MatchString(text) != (path == "session/credentials.go"):
			t.Errorf("%s: credentials.go must make all clients; use Session.DialQuorum or WithAdmin", path)
		case strings.Contains(text, "bootstrap.Options") && !setsTLS.MatchString(text):
			t.Errorf("%s: set bootstrap.Options.TLS from Session.QuorumTLS", path)
		}
	}
}

// commandSources returns the files of this package and its sub-packages, without the tests.
func commandSources(t *testing.T) (paths []string) {
	t.Helper()
	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil || !slices.Contains(paths, "session/credentials.go") {
		t.Fatalf("the files %q lack those of the sub-packages: %v", paths, err)
	}
	return paths
}
