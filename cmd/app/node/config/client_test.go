package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
)

func TestClientFileNeverFallsBackToPlaintext(t *testing.T) {
	ca := pkitest.New(t)
	files := ca.Write(t.TempDir(), ca.Issue(pki.Client("admin")))
	certificate := "\ntls.cert.file=" + files.Cert + "\ntls.key.file=" + files.Key
	const login = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config=M required username=a password=hunter2"
	for text, want := range map[string]string{
		"linger.ms=5":                         "brokers false, quorum false, error false",
		certificate:                           "brokers false, quorum true, error false",
		"security.protocol=ssl" + certificate: "brokers true, quorum true, error false",
		login + ";":                           "brokers true, quorum false, error true",
		login + ";\ncontroller.tls=off":       "brokers true, quorum false, error false",
		login:                                 "a final semicolon",
		"security.protocol=TLS":               "want PLAINTEXT, SSL",
		"security.protocol=SASL_SSL":          "needs sasl.mechanism",
		"controller.tls=accept":               "want off or required",
	} {
		path := filepath.Join(t.TempDir(), "client.properties")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := LoadClient(path)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("brokers %t, quorum %t, error %t", c.BrokerTLS != nil, c.QuorumTLS != nil, c.QuorumError != nil)
		}
		if !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
