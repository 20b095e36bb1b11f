package torture

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/test/harness"
	"github.com/skiffmq/skiff/security/pki"
)

const (
	// outageDiskBytes is the size of each node's disk.
	outageDiskBytes = 192 << 20
	// failingLeast is how long the prober must fail before an outage can end early. A change of leader is shorter.
	failingLeast = 2 * time.Second
	// monitor is the principal that runs doctor. It has only Describe on the cluster.
	monitor = "monitor"
)

// outageSettings restore the default session timeout, which `skiff up` lowers. All other timeouts keep their defaults
// too, because they decide what doctor can know after 15 s. A restarted broker soon leads again.
var outageSettings = []string{"broker.session.timeout.ms=9000", "leader.imbalance.check.interval.seconds=1", "tls.reload.interval.ms=500"}

// probedTopics maps each topic of the prober to its min.insync.replicas. With 3, a fault of any replica stops the writes.
var probedTopics = map[string]int{"strict": 3, "usual": 2}

// probedCluster is a secure cluster under one outage, with a prober.
type probedCluster struct {
	*system
	t      testing.TB
	prober *prober
}

// RunOutage checks `skiff doctor` against a client. Whenever the prober has failed for 15 s, doctor must exit with 10
// and name what the outage hit. After the repair it must exit with 0. It is an error if the prober does not fail.
//
// The outage lasts until the prober has failed for hold. With a hold of 0 it ends with the first correct diagnosis.
func RunOutage(t testing.TB, o Outage, hold time.Duration) {
	t.Helper()
	w := startProbedCluster(t)
	w.awaitHealthy()
	repair := o.inject(w)
	finding, err := w.watch(t.Context(), o.sites, hold)
	if err != nil {
		t.Error(err)
	}
	repair()
	repaired := time.Now()
	w.awaitHealthy()
	t.Logf("%s\nhealthy %v after the repair", finding, time.Since(repaired).Round(time.Second))
}

func startProbedCluster(t testing.TB) *probedCluster {
	t.Helper()
	harness.NeedNamespaces(t)
	harness.NeedDisks(t, harness.Ext4)
	w, dir := &probedCluster{t: t}, harness.NewDir(t)
	disks := harness.MountDisks(t, dir, harness.Ext4, outageDiskBytes, "b1", "b2", "b3")
	cluster := harness.Start(t, harness.Options{Dir: dir, Namespaces: true, Secure: true, Set: outageSettings})
	var err error
	w.system, err = newSystem(t.Context(), cluster, "strict", disks)
	w.must(err)
	t.Cleanup(w.close)
	w.prober = &prober{options: append(cluster.KafkaOptions(), kgo.SeedBrokers(cluster.BootstrapServers()...)), partitions: replicas}
	for topic, minISR := range probedTopics {
		w.skiff("topic", "create", topic, "--partitions", fmt.Sprint(replicas), "--config", fmt.Sprint("min.insync.replicas=", minISR))
		w.prober.topics = append(w.prober.topics, topic)
	}
	w.skiff("acl", "add", "--allow-principal", "User:CN="+monitor, "--operation", "describe", "--cluster")
	files := cluster.CA().Write(dir, cluster.CA().Issue(pki.Client(monitor)))
	properties := fmt.Sprintf("security.protocol=SSL\ntls.cert.file=%s\ntls.key.file=%s\ntls.ca.file=%s\n", files.Cert, files.Key, files.CA)
	w.must(os.WriteFile(w.monitorConfig(), []byte(properties), 0o600))
	var probing sync.WaitGroup
	probing.Go(func() { w.prober.run(t.Context()) })
	t.Cleanup(probing.Wait)
	return w
}

func (w *probedCluster) monitorConfig() string {
	return filepath.Join(w.cluster.Dir(), monitor+".properties")
}

// must fails the test if the script itself cannot continue.
func (w *probedCluster) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *probedCluster) skiff(args ...string) {
	w.t.Helper()
	_, err := w.cluster.Skiff(args...)
	w.must(err)
}

// diagnose runs doctor. It does not pass the cluster's directory, because `skiff up` would tell doctor the fault.
func (w *probedCluster) diagnose(ctx context.Context) (diagnosis, error) {
	d := diagnosis{began: time.Now()}
	cmd := exec.CommandContext(ctx, harness.Binary(w.t), "doctor", "-o", "json",
		"--controllers", strings.Join(w.cluster.Controllers(), ","), "--command-config", w.monitorConfig())
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil && !errors.As(err, new(*exec.ExitError)) {
		return d, err
	}
	d.exitCode, d.output = cmd.ProcessState.ExitCode(), stdout.String()+stderr.String()
	if d.exitCode != 0 && d.exitCode != config.ExitUnhealthy {
		return d, nil
	}
	return d, json.Unmarshal(stdout.Bytes(), &d)
}

// watch runs doctor again and again during an outage, and describes the first correct diagnosis.
func (w *probedCluster) watch(ctx context.Context, sites []site, hold time.Duration) (finding string, err error) {
	for injected := time.Now(); time.Since(injected) < patience+hold; rest(ctx, lull) {
		if w.prober.state().err == nil {
			continue
		}
		d, err := w.diagnose(ctx)
		if err != nil {
			return finding, err
		}
		p, wrong := w.prober.state(), d.check(sites)
		failing := d.began.Sub(p.since).Round(100 * time.Millisecond)
		if wrong != nil && d.isDue(p) {
			return finding, fmt.Errorf("the prober has failed for %v (%w), but %w:\n%s", failing, p.err, wrong, d.output)
		}
		if wrong != nil || p.err == nil || min(p.ended.Sub(p.since), d.began.Sub(injected)) < failingLeast {
			continue
		}
		if finding == "" {
			finding = fmt.Sprintf("prober: %v\ndoctor, %v after its first failure: %s: %s", p.err, max(failing, 0), d.Problems[0].Kind, d.Problems[0].Cause)
		}
		if hold == 0 || failing >= hold {
			return finding, nil
		}
	}
	return finding, errors.New("the prober does not keep failing, so the outage checks nothing")
}

// awaitHealthy waits until the prober succeeds and doctor exits with 0.
func (w *probedCluster) awaitHealthy() {
	w.t.Helper()
	began := time.Now()
	w.must(await(w.t.Context(), "the cluster is healthy", func(context.Context) error {
		if p := w.prober.state(); p.err != nil || p.ended.Before(began) {
			return errors.Join(errors.New("the prober has not succeeded"), p.err)
		}
		d, err := w.diagnose(w.t.Context())
		if err == nil && d.exitCode != 0 {
			rest(w.t.Context(), lull)
			err = fmt.Errorf("doctor exits with %d:\n%s", d.exitCode, d.output)
		}
		return err
	}))
}
