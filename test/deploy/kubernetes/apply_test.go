package kubernetes

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/skiffmq/skiff/test/harness"
)

func TestChartAppliesItsFile(t *testing.T) {
	r := newRelease(t, "apply")
	values := filepath.Join(t.TempDir(), "clients.yaml")
	r.must(os.WriteFile(values, []byte(harness.InChapter(t, page, "Clients")[0].Text), 0o600))
	r.kubectl("create", "secret", "generic", "alice", "--from-literal", "password=from-the-secret")
	// Without --wait, the Job starts before the cluster exists.
	r.helm("install", "skiff", chart, "--timeout", "5m", "--set", smallNode, "--values", values)
	r.awaitHealthy(size{3, 3})
	alice, err := kgo.NewClient(kgo.SeedBrokers(r.address("skiff", 9092)), kgo.DialTLSConfig(r.tlsConfig()),
		kgo.SASL(scram.Auth{User: "alice", Pass: "from-the-secret"}.AsSha512Mechanism()))
	r.must(err)
	defer alice.Close()
	r.must(alice.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())

	const risky = "apply.prune=true,apply.file.scope.kinds={topics,acls},apply.file.users=null," +
		"apply.file.topics[0].name=orders,apply.file.topics[0].partitions=7"
	before := r.skiff("export")
	err = r.tryUpgrade("3m", risky)
	if err == nil || r.skiff("export") != before {
		t.Fatalf("a plan without a confirmation must fail and change nothing: %v", err)
	}
	t.Log(err)
	r.upgrade(risky + "," + regexp.MustCompile(`apply\.confirm=file-\w+`).FindString(err.Error()))
	if now := r.skiff("export"); !strings.Contains(now, "partitions: 7") || strings.Count(now, "CN=console") != 4 {
		t.Errorf("want 7 partitions and the console's ACLs:\n%s", now)
	}
}
