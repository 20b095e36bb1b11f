package kubernetes

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

const chart = "../../../packaging/helm/skiff"

// nodeAddress is set only by cluster.sh, so that the tests never run against the developer's own Kubernetes cluster.
var nodeAddress = os.Getenv("SKIFF_TEST_NODE")

// smallNode lets ten pods fit on a node with two cores.
const smallNode = "image.pullPolicy=Never,broker.resources.requests.cpu=10m,quorum.resources.requests.cpu=10m," +
	"broker.resources.requests.memory=128Mi,quorum.resources.requests.memory=128Mi"

// release is one Skiff cluster with the release name "skiff", in a namespace of its own.
type release struct {
	*testing.T
	namespace string
}

// newRelease creates a namespace that enforces the strictest Pod Security level.
func newRelease(t *testing.T, namespace string) release {
	t.Helper()
	if nodeAddress == "" {
		t.Skip("needs a Kubernetes cluster: run `make long SUITE=kubernetes`")
	}
	r := release{t, namespace}
	r.kubectl("create", "namespace", namespace)
	r.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
	t.Cleanup(func() {
		if t.Failed() {
			r.logState()
		}
		r.kubectl("delete", "namespace", namespace, "--timeout", "3m")
	})
	return r
}

// try runs kubectl or helm in the namespace, and returns the standard output. The error includes the standard error.
func (r release) try(program string, args ...string) (string, error) {
	cmd := exec.Command(program, append([]string{"--namespace", r.namespace}, args...)...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s%s", program, strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func (r release) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r release) kubectl(args ...string) string {
	r.Helper()
	out, err := r.try("kubectl", args...)
	r.must(err)
	return out
}

// trySkiff runs a command in the administrator's pod.
func (r release) trySkiff(args ...string) (string, error) {
	return r.try("kubectl", append([]string{"exec", "deployment/skiff-admin", "--", "skiff"}, args...)...)
}

func (r release) skiff(args ...string) string {
	r.Helper()
	out, err := r.trySkiff(args...)
	r.must(err)
	return out
}

// tryUpgrade installs the chart or changes values of the release, and waits until all pods are updated and ready.
func (r release) tryUpgrade(timeout, values string) error {
	_, err := r.try("helm", "upgrade", "--install", "skiff", chart, "--reuse-values", "--wait", "--timeout", timeout,
		"--set", smallNode, "--set", values)
	return err
}

func (r release) upgrade(values string) {
	r.Helper()
	r.must(r.tryUpgrade("5m", values))
}

func (r release) secret(name, key string) []byte {
	r.Helper()
	value, err := base64.StdEncoding.DecodeString(r.kubectl("get", "secret", name,
		"-o", `go-template={{index .data "`+key+`"}}`))
	r.must(err)
	return value
}

// pods returns a field of each broker and quorum pod, by the pod's name.
func (r release) pods(field string) map[string]string {
	r.Helper()
	out := r.kubectl("get", "pods", "--selector", "app.kubernetes.io/component in (broker,quorum)",
		"-o", `jsonpath={range .items[*]}{.metadata.name} {`+field+`}{"\n"}{end}`)
	pods := map[string]string{}
	for line := range strings.Lines(out) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		pods[name] = value
	}
	return pods
}

// loseVolume deletes a pod with its claim. The new pod gets an empty volume.
func (r release) loseVolume(pod string) {
	r.Helper()
	volume := func() string {
		return r.kubectl("get", "pvc", "data-"+pod, "--ignore-not-found", "-o", "jsonpath={.spec.volumeName}")
	}
	before := volume()
	r.kubectl("delete", "pvc", "data-"+pod, "--wait=false")
	r.kubectl("delete", "pod", pod, "--grace-period", "1")
	r.eventually(pod+" has a new volume", func() error {
		if now := volume(); now == "" || now == before {
			return fmt.Errorf("its claim has the volume %q", now)
		}
		return nil
	})
}

// iptables runs iptables in the network namespace of a pod.
func (r release) iptables(pod string, args ...string) {
	r.Helper()
	_, id, _ := strings.Cut(r.pods(".status.containerStatuses[0].containerID")[pod], "://")
	const script = `nsenter --net --target "$(ctr -n k8s.io tasks list | awk -v id="$0" '$1 == id { print $2 }')" iptables "$@"`
	if out, err := exec.Command("bash", append([]string{"-c", script, id}, args...)...).CombinedOutput(); err != nil {
		r.Fatalf("iptables %v in %s: %v\n%s", args, pod, err, out)
	}
}

// logState logs what an operator would look at after a failure.
func (r release) logState() {
	for _, args := range [][]string{
		{"get", "pods,pvc,jobs", "-o", "wide"},
		{"get", "events", "--field-selector", "type=Warning"},
		{"logs", "--selector", "app.kubernetes.io/instance=skiff", "--all-containers", "--prefix", "--tail", "25", "--ignore-errors"},
		{"exec", "deployment/skiff-admin", "--", "skiff", "doctor"},
	} {
		if out, err := r.try("kubectl", args...); err != nil {
			r.Log(err)
		} else {
			r.Log(out)
		}
	}
}
