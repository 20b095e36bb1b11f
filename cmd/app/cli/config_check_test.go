package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/exit"
)

func TestConfigCheckLoadsEveryCertificate(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing.pem")
	for _, flags := range []string{
		"brokerd --controllers 127.0.0.1:1 --set listeners=SSL://127.0.0.1:9092",
		"brokerd --controllers 127.0.0.1:1 --set admin.tls=true",
		"quorumd --set listeners=CONTROLLER://127.0.0.1:9093 --set admin.tls=true",
	} {
		args := append(strings.Fields("config check "+flags), "--node-id",
			"1", "--data-dir", "/d", "--set", "ssl.keystore.location="+missing)
		if code, _, stderr := skiff(t, args...); code != exit.CodeUsage || !strings.Contains(stderr, missing) {
			t.Errorf("%s: got exit code %d and %q, want an error that names the file", flags, code, stderr)
		}
	}
}

func TestWarningsAboutKeysAreEscaped(t *testing.T) {
	_, _, warning := skiff(t, "config", "print", "brokerd", "--set", "ssl.a\x1b]0;title\a\u009b=1")
	if strings.ContainsAny(warning, "\x1b\a\u009b") || !strings.Contains(warning, `\u001b`) {
		t.Errorf("got %q", warning)
	}
}
