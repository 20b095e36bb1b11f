package kubernetes

import (
	"crypto/tls"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/test/harness"
)

// The steps are the rarer ones of docs/operate/kubernetes.md.
func TestChartLosesNoRecordThroughARollbackANewCAAndAReinstall(t *testing.T) {
	const settle = `config.balance\.settle\.ms=5000`
	r := newRelease(t, "chores")
	r.upgrade(settle)
	clusterID := r.awaitHealthy(size{3, 3}).Cluster
	r.skiff("topic", "create", "orders", "--partitions", fmt.Sprint(partitions))
	ca, err := pki.NewAuthority("skiff", time.Now())
	r.must(err)
	both := r.tlsConfig()
	both.RootCAs.AddCert(ca.TLS.Leaf)
	seeds := []string{r.address("skiff", 9092)}
	load := harness.StartLoad(t, seeds, "orders", partitions, 200, append(r.credentials(), kgo.DialTLSConfig(both))...)

	r.upgrade("broker.replicas=4")
	r.awaitHealthy(size{4, 3})
	r.helm("rollback", "skiff", "--wait", "--timeout", "5m")
	r.awaitHealthy(size{3, 3})
	load.AwaitProgress(t)

	before := r.pods(".metadata.uid")
	r.editCA(pki.CAFile, slices.Concat(r.secret("skiff-ca", pki.CAFile), ca.CertPEM))
	r.editCA(pki.CAKeyFile, ca.KeyPEM)
	r.editCA(pki.CAFile, ca.CertPEM)
	if replaced := r.replaced(before); len(replaced) > 0 {
		t.Fatalf("the new CA restarted %v", replaced)
	}
	_, err = tryView(seeds[0],
		append(r.credentials(), kgo.DialTLSConfig(&tls.Config{RootCAs: ca.Pool(), MinVersion: tls.VersionTLS12})))
	r.must(err)
	// their new connections need the new CA on both sides
	r.kubectl("delete", "pods", "skiff-broker-1", "skiff-quorum-1001")
	r.awaitHealthy(size{3, 3})
	load.AwaitProgress(t)

	r.helm("uninstall", "skiff", "--wait", "--cascade", "foreground")
	r.upgrade(settle)
	if id := r.awaitHealthy(size{3, 3}).Cluster; id != clusterID {
		t.Fatalf("the cluster id changed from %s to %s", clusterID, id)
	}
	load.AwaitProgress(t)
	t.Log(load.End(t, seeds))
}

func (r release) helm(args ...string) {
	r.Helper()
	_, err := r.try("helm", args...)
	r.must(err)
}

// editCA does one step of replacing the CA, and waits as long as the page says.
func (r release) editCA(key string, value []byte) {
	r.Helper()
	r.kubectl("patch", "secret", "skiff-ca", "--patch", fmt.Sprintf(`{"stringData":{%q:%q}}`, key, value))
	r.kubectl("rollout", "restart", "deployment/skiff-admin")
	r.kubectl("rollout", "status", "deployment/skiff-admin", "--timeout", "3m")
	<-time.After(2 * time.Minute)
}
