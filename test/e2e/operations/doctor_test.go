package operations

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/test/harness"
)

// toolRunner runs the skiff tool on a cluster, and returns its standard output.
type toolRunner interface {
	Skiff(args ...string) (string, error)
}

// awaitCause waits until doctor puts the given problem first, and checks its exit code. An empty kind means healthy.
func awaitCause(t *testing.T, c toolRunner, kind, text string) {
	t.Helper()
	harness.Eventually(t, patience, fmt.Sprintf("doctor reports %q with %q", kind, text), func() error {
		var report struct {
			Healthy  bool
			Problems []struct{ Kind, Cause, Fix string }
		}
		out, err := c.Skiff("doctor", "-o", "json")
		stopped, failed := errors.AsType[*exec.ExitError](err)
		if json.Unmarshal([]byte(out), &report) != nil || failed == report.Healthy ||
			failed && stopped.ExitCode() != exit.CodeUnhealthy {
			t.Fatalf("%v: %s", err, out)
		}
		if report.Healthy && kind == "" {
			return nil
		}
		if p := report.Problems; len(p) > 0 && p[0].Kind == kind && strings.Contains(p[0].Cause+p[0].Fix, text) {
			t.Logf("%+v", p[0])
			return nil
		}
		return errors.New(out)
	})
}

// restartWithFiles restarts a node with other content in some files. The result undoes that.
func restartWithFiles(t *testing.T, c *harness.Cluster, name string, files map[string][]byte) (undo func()) {
	swap := func() {
		c.StopNode(name)
		for path, content := range files {
			old, err := os.ReadFile(path)
			if err := errors.Join(err, os.WriteFile(path, content, 0o600)); err != nil {
				t.Fatal(err)
			}
			files[path] = old
		}
		c.StartNode(name)
	}
	swap()
	return swap
}

// awaitStaying waits until a node is live, and not ready because it refuses to run.
func awaitStaying(t *testing.T, c *harness.Cluster, name string) {
	for path, want := range map[string]string{"/livez": "200 ok", "/readyz": "503 refuses to run: "} {
		harness.Eventually(t, patience, name+path+" responds with "+want, func() error {
			resp, err := http.Get("http://" + c.Node(name).Admin + path)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			if got := fmt.Sprintf("%d %s", resp.StatusCode, body); !strings.HasPrefix(got, want) {
				return errors.New(got)
			}
			return err
		})
	}
}

// serveExpired takes the place of a node whose certificate has expired while it ran.
// A node does not start with one on the quorum port.
func serveExpired(t *testing.T, c *harness.Cluster, holder pki.Holder, address string) io.Closer {
	pair := c.CA().Issue(holder, pkitest.Expired)
	certificate, err := tls.X509KeyPair(pair.CertPEM, pair.KeyPEM)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := tls.Listen("tcp", address, &tls.Config{Certificates: []tls.Certificate{certificate}})
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() {
				defer conn.Close()
				_, _ = conn.Read(make([]byte, 1)) // runs the handshake, which the client aborts
			}()
		}
	}()
	return listener
}

func TestDoctorOnASecureCluster(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Brokers: 1, Secure: true, Set: []string{"refusal.stay=true"}})
	awaitCause(t, c, "", "")

	for name, kind := range map[string]string{"b1": "node_down", "c3": "refused"} {
		undo := restartWithFiles(t, c, name, map[string][]byte{filepath.Join(c.Dir(), name, "meta"): []byte("damaged")})
		awaitStaying(t, c, name)
		awaitCause(t, c, kind, fmt.Sprintf(" %d ", c.Node(name).ID))
		undo()
		awaitCause(t, c, "", "")
	}

	holder, foreign, files := pki.Controller(103, "127.0.0.1"), pkitest.New(t), c.Secrets().PKI()
	pair := foreign.Issue(holder)
	undo := restartWithFiles(t, c, "c3", map[string][]byte{
		files.Path(holder.Name, pki.KeystoreFile): slices.Concat(pair.KeyPEM,
			pair.CertPEM), files.Path(holder.Name, pki.CAFile): foreign.CertPEM,
	})
	awaitCause(t, c, "certificate", "give node 103 a certificate of the cluster's CA")
	undo()
	c.AwaitReady("c3")

	c.Kill("c3")
	awaitCause(t, c, "node_down", "node 103 does not answer")
	expired := serveExpired(t, c, holder, c.Controllers()[2])
	awaitCause(t, c, "certificate", "`skiff pki renew` and install the new files for node 103")
	if err := errors.Join(expired.Close(), os.RemoveAll(filepath.Join(c.Dir(), "c3"))); err != nil {
		t.Fatal(err)
	}
	c.StartNode("c3")
	awaitCause(t, c, "lost_disk", "`skiff quorum replace 103`")

	c.Kill("c2")
	awaitCause(t, c, "no_majority", "start node 102 with `skiff node restart c2")
	c.Restart("c2")
	harness.Eventually(t, patience, "the advice works", func() error { _, err := c.Skiff("quorum", "replace", "103"); return err })
	awaitCause(t, c, "", "")
}
