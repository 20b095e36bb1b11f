package security

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/test/harness"
)

func TestABrokerIsNotReadyWhileItsCertificateIsExpired(t *testing.T) {
	t.Parallel()
	c := harness.Start(t,
		harness.Options{Secure: true, Controllers: 1, Brokers: 1, Set: []string{"tls.reload.interval.ms=100"}})
	holder := pki.Broker(1, "127.0.0.1", "::1", "localhost")
	path := c.Secrets().PKI().Path(holder.Name, pki.KeystoreFile)
	install := func(validity time.Duration) time.Time {
		pair := c.CA().Issue(holder, pkitest.ExpiresIn(validity))
		if err := errors.Join(os.WriteFile(path+".new", slices.Concat(pair.KeyPEM, pair.CertPEM), 0o600),
			os.Rename(path+".new", path)); err != nil {
			t.Fatal(err)
		}
		return time.Now().Add(validity)
	}
	ready := func() error { return localcluster.CheckHealth(t.Context(), c.Node("b1").Admin, "/readyz") }
	var expiry time.Time
	harness.Eventually(t, patience, "/readyz fails", func() error {
		if time.Since(expiry) > 2*time.Second { // a busy broker may reload too late, and then keeps its old certificate
			expiry = install(3 * time.Second)
		}
		if reason := fmt.Sprint(ready()); !strings.Contains(reason, "expired") {
			return errors.New("the check returns " + reason)
		}
		return nil
	})
	install(time.Hour)
	harness.Eventually(t, patience, "/readyz succeeds", ready)
}
