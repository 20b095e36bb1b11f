package kubernetes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

const page = "../../../docs/operate/kubernetes.md"

func TestChartPassesAFirstWeek(t *testing.T) {
	r := newRelease(t, "week")
	r.kubectl("create", "priorityclass", "week", "--value", "1000")
	// Kubernetes stores 1.5Gi as 1536Mi, which must not count as a change.
	r.upgrade("podLabels.team=7,broker.priorityClassName=week,quorum.priorityClassName=week,quorum.storage.size=1.5Gi," +
		`quorum.config.snapshot\.archive\.interval\.ms=1000,broker.extraEnv[0].name=EXTRA,broker.extraEnv[0].value=/extra,` +
		"broker.extraVolumes[0].name=extra,broker.extraVolumes[0].emptyDir.medium=Memory," +
		"broker.extraVolumeMounts[0].name=extra,broker.extraVolumeMounts[0].mountPath=/extra")
	r.awaitHealthy(size{3, 3})
	r.kubectl("exec", "skiff-broker-1", "--", "sh", "-c", "echo >$EXTRA/file")
	r.skiff("topic", "create", "orders", "--partitions", fmt.Sprint(partitions))
	seeds := []string{r.address("skiff", 9092)}
	load := harness.StartLoad(t, seeds, "orders", partitions, 200, r.credentials()...)

	before := r.pods(".metadata.uid")
	r.expectRefusal(`config.log\.retention\.huors=1`, "did you mean log.retention.hours?")
	r.expectRefusal("broker.storage.size=200Gi", "Enlarge the volumes")
	r.must(r.follow(harness.InChapter(t, page, "Enlarge the volumes")[0]))
	got := r.kubectl("get", "pvc", "data-skiff-broker-3", "-o", "jsonpath={.spec.resources.requests.storage}")
	if got != "200Gi" {
		t.Errorf("the claim requests %s, want 200Gi", got)
	}
	r.awaitHealthy(size{3, 3})
	if replaced := r.replaced(before); len(replaced) > 0 {
		t.Fatalf("a misspelled key or the larger volumes restarted %v", replaced)
	}

	snapshots := harness.InChapter(t, page, "Snapshots")
	r.must(r.follow(snapshots[0]))
	r.awaitHealthy(size{3, 3})
	r.skiff("topic", "create", "later", "--partitions", fmt.Sprint(partitions)) // `snapshot top` lists only large objects
	r.eventually("a scheduled snapshot has the new topic", func() error {
		if err := r.follow(snapshots[1]); err != nil {
			return err
		}
		if top := r.skiff("snapshot", "top", "newest.snapshot"); !strings.Contains(top, "later") {
			return fmt.Errorf("it has:\n%s", top)
		}
		return nil
	})
	t.Log(load.End(t, seeds))
}

func (r release) expectRefusal(values, text string) {
	r.Helper()
	if err := r.tryUpgrade("2m", values); err == nil || !strings.Contains(err.Error(), text) {
		r.Fatalf("%s: got %v, want an error with %q", values, err, text)
	}
}

// follow runs the commands of a page in the release's namespace.
func (r release) follow(block harness.Block) error {
	packaging, err := filepath.Abs("../../../packaging")
	r.must(err)
	cmd := exec.Command("timeout", "6m", "bash", "-euo",
		"pipefail", "-c", `kubectl() { command kubectl --namespace "$HELM_NAMESPACE" "$@"; }; `+block.Text)
	cmd.Dir, cmd.Env = r.TempDir(), append(os.Environ(), "HELM_NAMESPACE="+r.namespace)
	r.must(os.Symlink(packaging, filepath.Join(cmd.Dir, "packaging")))
	r.Logf("following %s:%d", block.File, block.Line)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", block, err, out)
	}
	return nil
}
