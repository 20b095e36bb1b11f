package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A command that makes its own client would ignore --command-config, and fail only on a secured cluster.
func TestCommandsDialInOnePlace(t *testing.T) {
	ownClient := regexp.MustCompile(`client\.New\(|grpc\.NewClient\(|kgo\.SeedBrokers\(`)
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		switch text := string(data); {
		case strings.HasSuffix(path, "_test.go"):
		case ownClient.MatchString(text) != (path == "credentials.go"):
			t.Errorf("%s: credentials.go must make all clients; use dialQuorum or withAdmin", path)
		case strings.Contains(text, "bootstrap.Options") && !strings.Contains(text, ".quorumTLS()") && !strings.Contains(text, ".initQuorum(") &&
			!strings.Contains(text, ".bootstrapOptions("):
			t.Errorf("%s: set bootstrap.Options.TLS from quorumTLS", path)
		}
	}
}
