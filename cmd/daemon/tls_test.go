package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/config"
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
		warnings, err := CheckExposure(&config.Quorum{Node: config.Node{PlaintextByDefault: !c.explicit}, Listener: config.Listener{Host: c.host}, DataDir: c.dir})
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
