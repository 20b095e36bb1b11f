package operations

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/test/harness"
)

// awaitPrinted repeats a command until it prints the text, on either stream.
func awaitPrinted(t *testing.T, c *harness.Cluster, text string, args ...string) {
	t.Helper()
	harness.Eventually(t, patience, "skiff prints "+text, func() error {
		cmd := exec.Command(harness.Binary(t), args...)
		cmd.Env = append(os.Environ(), "SKIFF_DATA="+c.Dir())
		if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), text) {
			return errors.Join(errors.New(string(out)), err)
		}
		return nil
	})
}

// keystoreOf returns the argument of restartWithFiles that gives a node a new certificate of ca.
func keystoreOf(c *harness.Cluster, ca *pkitest.CA, holder pki.Holder) (path string, files map[string][]byte) {
	path, pair := c.Secrets().PKI().Path(holder.Name, pki.KeystoreFile), ca.Issue(holder)
	return path, map[string][]byte{path: slices.Concat(pair.KeyPEM, pair.CertPEM)}
}

// The quorum is restored with a certificate that was denied after the backup.
func TestABrokerThatDeniesARestoredQuorumCanBeAdopted(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1, Secure: true})
	dir := t.TempDir()
	before, after, spare := filepath.Join(dir, "before"), filepath.Join(dir, "after"), filepath.Join(dir, "spare.pem")
	keystore, files := keystoreOf(c, c.CA(), pki.Controller(101, "127.0.0.1", "localhost"))
	if err := os.WriteFile(spare, files[keystore], 0o600); err != nil {
		t.Fatal(err)
	}
	skiff(t, c, "topic", "create", "orders")
	skiff(t, c, "snapshot", "save", before)
	skiff(t, c, "pki", "deny", "--cert", spare)
	skiff(t, c, "snapshot", "save", after)
	c.AwaitAgreement(patience)

	loseDisk(t, c, "c1")
	restartWithFiles(t, c, "c1", files)
	restore := []string{"snapshot", "restore", "--replace", "--yes-go-back", "--voters", voterList(c, []string{"c1"})}
	awaitPrinted(t, c, "covers the certificate of node 101", append(restore, after)...)
	awaitPrinted(t, c, "`skiff pki deny skiff://local/controller/101 --except NEW_CERTIFICATE_FILE`",
		append(restore, before)...)
	harness.Eventually(t, patience, "the broker logs the way out", func() error {
		log, err := os.ReadFile(c.Node("b1").Log)
		if err == nil && !strings.Contains(string(log), "if a restore has removed it from that list") {
			err = fmt.Errorf("its log is:\n%s", log)
		}
		return err
	})

	c.Kill("b1") // a controlled shutdown would wait for the controller
	skiff(t, c, "broker", "adopt", "--yes", "--data-dir", c.Node("b1").Data)
	c.StartNode("b1")
	skiff(t, c, "quorum", "awaiting", "--wait", "--timeout", "55s")
	c.AwaitAgreement(patience)
}

func TestDoctorNamesTheCertificateThatKeepsABrokerOut(t *testing.T) {
	t.Parallel()
	c := harness.Start(t,
		harness.Options{Controllers: 1, Brokers: 1, Secure: true, Set: []string{
			"broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=200",
		}})
	holder := pki.Broker(1, "127.0.0.1", "localhost")
	keystore, foreign := keystoreOf(c, pkitest.New(t), holder)
	certificate, err := pki.ReadCertificate(keystore)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"skiff://local/broker/1", principal.KeyFingerprint(certificate)} {
		skiff(t, c, "pki", "deny", name)
		awaitCause(t, c, "certificate", "the certificate of broker 1 is denied as "+name)
		skiff(t, c, "pki", "allow", name)
		awaitCause(t, c, "", "")
	}
	undo := restartWithFiles(t, c, "b1", foreign)
	awaitCause(t, c, "node_down", "signed by unknown authority")
	undo()
	awaitCause(t, c, "", "")
}
