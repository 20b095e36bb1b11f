package kubernetes

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness"
)

const partitions = 10

// life lists what happens to one release. No step needs more than one command of helm or kubectl.
var life = []struct {
	name  string
	do    func(release)
	after size
}{
	{"update", updateAllPods, size{3, 3}},
	{"update that cannot catch up", updateWhileReplicationIsBroken, size{3, 3}},
	{"lose two volumes", func(r release) { r.loseVolume("skiff-quorum-1001"); r.loseVolume("skiff-broker-2") }, size{3, 3}},
	{"delete all pods", func(r release) { r.kubectl("delete", "pods", "--all") }, size{3, 3}},
	{"5 brokers", scale("broker.replicas=5"), size{5, 3}},
	{"3 brokers", scale("broker.replicas=3"), size{3, 3}},
	{"5 voters", scale("quorum.replicas=5"), size{3, 5}},
	{"3 voters", scale("quorum.replicas=3"), size{3, 3}},
	{"removed ids are used again", scale("broker.replicas=4,quorum.replicas=5"), size{4, 5}},
	{"too few brokers", scaleBelowTheReplicationFactor, size{4, 5}},
}

func TestChartLosesNoRecordThroughUpdatesFailuresAndScaling(t *testing.T) {
	r := newRelease(t, "life")
	r.upgrade(`config.balance\.settle\.ms=5000`)
	clusterID := r.awaitHealthy(size{3, 3}).Cluster
	r.skiff("topic", "create", "orders", "--partitions", fmt.Sprint(partitions))
	seeds := []string{r.address("skiff", 9092)}
	load := harness.StartLoad(t, seeds, "orders", partitions, 200, r.credentials()...)
	for _, step := range life {
		passed := t.Run(step.name, func(t *testing.T) {
			r := release{t, r.namespace}
			step.do(r)
			if id := r.awaitHealthy(step.after).Cluster; id != clusterID {
				t.Fatalf("the cluster id changed from %s to %s", clusterID, id)
			}
			load.AwaitProgress(t)
		})
		if !passed {
			return
		}
	}
	t.Log(load.End(t, seeds))
}

// replaced returns the pods that existed before, and have since been replaced.
func (r release) replaced(before map[string]string) []string {
	r.Helper()
	now := r.pods(".metadata.uid")
	maps.DeleteFunc(now, func(pod, uid string) bool { return before[pod] == "" || before[pod] == uid })
	return slices.Sorted(maps.Keys(now))
}

func updateAllPods(r release) {
	before := r.pods(".metadata.uid")
	r.upgrade(`config.num\.partitions=2`)
	if replaced := r.replaced(before); len(replaced) != len(before) {
		r.Fatalf("a new config restarted only %v", replaced)
	}
}

// Brokers 1 and 2 refuse replication from the address that broker 3 gets when the update restarts it.
func updateWhileReplicationIsBroken(r release) {
	others := []string{"skiff-broker-1", "skiff-broker-2"}
	known := strings.Fields(r.kubectl("get", "pods", "-o", "jsonpath={.items[*].status.podIP}"))
	for _, pod := range others {
		r.iptables(pod, "-A", "INPUT", "--source", strings.Join(known, ","), "-j", "ACCEPT")
		r.iptables(pod, "-A", "INPUT", "-p", "tcp", "--dport", "9094", "-j", "DROP")
	}
	before := r.pods(".metadata.uid")
	if err := r.tryUpgrade("60s", "broker.podAnnotations.update=broken"); err == nil {
		r.Fatal("the update finished, although broker 3 cannot replicate")
	}
	if replaced := r.replaced(before); !slices.Equal(replaced, []string{"skiff-broker-3"}) {
		r.Fatalf("the update restarted %v, want only skiff-broker-3", replaced)
	}
	if out, err := r.trySkiff("doctor"); err == nil || !strings.Contains(strings.ToLower(out), "broker 3") {
		r.Fatalf("doctor does not name broker 3: %v\n%s", err, out)
	}
	for _, pod := range others {
		r.iptables(pod, "-F", "INPUT")
	}
	r.kubectl("rollout", "status", "statefulset/skiff-broker", "--timeout", "4m")
	// --reuse-values skips a failed release, so the next step would undo it
	r.upgrade("broker.podAnnotations.update=broken")
}

// scale changes the number of pods, which must not restart the others.
func scale(values string) func(release) {
	return func(r release) {
		before := r.pods(".metadata.uid")
		r.upgrade(values)
		if replaced := r.replaced(before); len(replaced) > 0 {
			r.Fatalf("%s restarted %v", values, replaced)
		}
	}
}

func scaleBelowTheReplicationFactor(r release) {
	err := r.tryUpgrade("2m", `broker.replicas=2,config.default\.replication\.factor=2`)
	if err == nil {
		r.Fatal("the chart scaled to 2 brokers, although a topic has 3 replicas")
	}
	if log := r.kubectl("logs", "job/skiff-prepare", "--all-containers"); !strings.Contains(log, "orders") {
		r.Fatalf("the refusal does not name the topic: %v\n%s", err, log)
	}
}

func TestChartServesClientsOutsideWithLoginsOnly(t *testing.T) {
	r := newRelease(t, "outside")
	r.upgrade("external.type=NodePort,external.firstNodePort=30001,external.host=" + nodeAddress)
	r.awaitHealthy(size{3, 3})
	r.skiff("topic", "create", "orders", "--partitions", fmt.Sprint(partitions))

	seeds := []string{nodeAddress + ":30001"}
	v, err := tryView(seeds[0], r.credentials())
	r.must(err)
	for _, b := range v.Brokers {
		if b.Host != nodeAddress || b.Port != 30000+b.NodeID || b.Rack == nil || *b.Rack != "zone-a" {
			t.Errorf("broker %+v, want its node port and the rack zone-a", b)
		}
	}
	t.Log(harness.StartLoad(t, seeds, "orders", partitions, 200, r.credentials()...).End(t, seeds))

	for _, seed := range []string{seeds[0], r.address("skiff", 9092), r.address("skiff-broker-1.skiff-broker", 9094)} {
		for _, options := range [][]kgo.Opt{nil, {kgo.DialTLSConfig(r.tlsConfig())}} {
			if v, _ := tryView(seed, options); len(v.Brokers) > 0 {
				t.Errorf("%s serves a client without credentials", seed)
			}
		}
	}
	r.expectPage("https://"+r.address("skiff-console", 9600)+"/login", "", "password")
	token := string(r.secret("skiff-metrics", "token"))
	r.expectPage("https://"+r.address("skiff-broker-1.skiff-broker", 9645)+"/metrics", token, "skiff_build_info")
}

func (r release) expectPage(url, token, text string) {
	r.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	r.must(err)
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := (&http.Transport{TLSClientConfig: r.tlsConfig(), DisableKeepAlives: true}).RoundTrip(request)
	r.must(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	r.must(err)
	if response.StatusCode != http.StatusOK || !strings.Contains(string(body), text) {
		r.Errorf("%s: %s, want a page with %q:\n%.500s", url, response.Status, text, body)
	}
}
