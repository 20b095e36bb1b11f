package kubernetes

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestPlainManifestsStartOneClusterOnly(t *testing.T) {
	r := newRelease(t, "skiff")
	manifests, err := os.ReadFile("../../../packaging/kubernetes/skiff.yaml")
	r.must(err)
	small := filepath.Join(t.TempDir(), "skiff.yaml") // the requests do not fit on one small node
	r.must(os.WriteFile(small, regexp.MustCompile(`"requests":\{[^}]*\}`).ReplaceAll(manifests,
		[]byte(`"requests":{"cpu":"10m","memory":"128Mi"}`)), 0o600))
	r.kubectl("apply", "--filename", small)
	r.kubectl("wait", "deployment/skiff-admin", "--for", "condition=Available", "--timeout", "4m")
	clusterID := r.awaitHealthy(size{3, 3}).Cluster

	// The steps of docs/operate/kubernetes.md for a later change.
	r.kubectl("delete", "job", "skiff-prepare", "skiff-apply", "--ignore-not-found")
	r.kubectl("apply", "--filename", small, "--selector", "app.kubernetes.io/component=prepare")
	r.kubectl("wait", "job/skiff-prepare", "--for", "condition=Complete", "--timeout", "2m")
	r.kubectl("apply", "--filename", small)
	recorded := r.kubectl("get", "configmap", "skiff-cluster", "-o", `jsonpath={.data.cluster\.id}`)
	if recorded != clusterID {
		t.Fatalf("the ConfigMap has the cluster id %q, want %s", recorded, clusterID)
	}

	// Running brokers would prevent an init by themselves.
	r.kubectl("delete", "statefulset", "skiff-broker", "--cascade=foreground")
	r.kubectl("delete", "pvc", "--selector", "app.kubernetes.io/component=quorum", "--wait=false")
	r.kubectl("delete", "pods", "--selector", "app.kubernetes.io/component in (quorum,admin)")
	r.eventually("the admin pod refuses to create a second cluster", func() error {
		log, err := r.try("kubectl", "logs", "deployment/skiff-admin")
		if err == nil && !strings.Contains(log, "--no-init forbids") {
			err = fmt.Errorf("its log is:\n%s", log)
		}
		return err
	})
}
