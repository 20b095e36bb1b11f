package tlsfiles

import (
	"testing"
	"time"

	"github.com/skiffmq/skiff/internal/pki/pkitest"
)

func TestANodeReconnectsBeforeItsOldCertificateExpires(t *testing.T) {
	ca := pkitest.New(t)
	node := open(t, ca, pkitest.ExpiresIn(reconnectBefore/2))
	dialed, _, err := connect(t, node, open(t, ca), "b1")
	wantError(t, err, "")
	node.closeOutdated()
	wantError(t, dialed.SetDeadline(time.Time{}), "") // without a renewal, a new connection would gain nothing

	renewed := ca.Issue(broker)
	replace(t, node.config.Key, renewed.KeyPEM)
	replace(t, node.config.Chain, renewed.CertPEM)
	wantError(t, node.Reload(), "")
	node.closeOutdated()
	wantError(t, dialed.SetDeadline(time.Time{}), "closed")
}
