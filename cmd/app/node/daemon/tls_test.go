package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/quorum/identity"
)

func TestANewQuorumIsNotExposedByDefault(t *testing.T) {
	used := t.TempDir()
	if err := os.WriteFile(filepath.Join(used, identity.MetaFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		host, dir                 string
		explicit, warned, refused bool
	}{
		"loopback":           {host: "127.0.0.1", dir: t.TempDir()},
		"new directory":      {dir: t.TempDir(), refused: true},
		"controller.tls=off": {dir: t.TempDir(), explicit: true, warned: true},
		"upgrade":            {dir: used, warned: true},
	} {
		warnings, err := CheckExposure(&config.Quorum{
			Node: config.Node{PlaintextByDefault: !c.explicit}, Listener: config.Listener{Host: c.host}, DataDir: c.dir,
		})
		if (err != nil) != c.refused || (warnings != nil) != c.warned {
			t.Errorf("%s: warnings %q, error %v", name, warnings, err)
		}
	}
}

func TestANodeDoesNotStartWithAnotherNodesCertificate(t *testing.T) {
	pair := pkitest.New(t).Issue(pki.Broker(2))
	settings := tlsfiles.Config{Key: tlsfiles.Source{Text: string(pair.KeyPEM) + string(pair.CertPEM)}}
	_, err := OpenControllerTLS(config.Node{NodeID: 1, ControllerTLS: &settings}, principal.Broker, nil)
	if err == nil || !strings.Contains(err.Error(), "skiff://test/broker/2 may not act as broker 1") {
		t.Errorf("got %v", err)
	}
}

// An automatic restart after the expiry must not stop the replication and the other listeners.
func TestANodeStartsWithAnExpiredCertificateForClients(t *testing.T) {
	ca, dir := pkitest.New(t), t.TempDir()
	files := ca.Write(dir, ca.Issue(pki.Broker(1, "b1"), pkitest.Expired))
	settings := tlsfiles.Config{
		Key: tlsfiles.Source{File: files.Key}, Chain: tlsfiles.Source{File: files.Cert},
		Trust: tlsfiles.Source{File: files.CA},
	}
	var log strings.Builder
	logger := hclog.New(&hclog.LoggerOptions{Output: &log})
	store, err := OpenTLS(settings, logger)
	if err != nil || !strings.Contains(log.String(), "has expired") {
		t.Fatalf("got %v, and the log %q", err, &log)
	}
	if ca.Write(dir, ca.Issue(pki.Broker(1, "b1"), pkitest.Expired)); store.Reload() == nil {
		t.Error("a reload accepts an expired certificate")
	}
	if ca.Write(dir, ca.Issue(pki.Broker(1, "b1"))); store.Reload() != nil {
		t.Error("a reload refuses the renewed certificate")
	}
	ca.Write(dir, ca.Issue(pki.Broker(1, "b1"), pkitest.Expired))
	if _, err := OpenTLS(settings, nil); err == nil {
		t.Error("config check accepts an expired certificate")
	}
	settings.BetweenNodes = true
	if _, err := OpenTLS(settings, logger); err == nil {
		t.Error("a node starts with a certificate that other nodes refuse")
	}
}
