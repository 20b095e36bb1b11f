package helm

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// pod has the fields of a pod's spec that a run of the Job needs.
type pod struct {
	Containers []struct {
		Command, Args []string
		Mounts        []struct {
			Name string
			Path string `yaml:"mountPath"`
		} `yaml:"volumeMounts"`
	}
	Volumes []struct {
		Name      string
		ConfigMap struct{ Name string } `yaml:"configMap"`
		Secret    struct {
			Name string `yaml:"secretName"`
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func save(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file.yaml")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// mount lays a volume out as the kubelet does: each key is a link into a hidden directory.
func mount(t *testing.T, dir string, data map[string]any) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Join(dir, "..2026"), 0o700))
	must(t, os.Symlink("..2026", filepath.Join(dir, "..data")))
	for key, value := range data {
		must(t, os.WriteFile(filepath.Join(dir, "..data", key), fmt.Append(nil, value), 0o600))
		must(t, os.Symlink(filepath.Join("..data", key), filepath.Join(dir, key)))
	}
}

// jobOf returns the command of the Job skiff-apply, with its volumes below a new directory. It has no terminal.
func jobOf(t *testing.T, c *harness.Cluster, manifests string) *exec.Cmd {
	t.Helper()
	var p pod
	spec, err := yaml.Marshal(find(t, manifests, "Job", "skiff-apply", "spec", "template", "spec"))
	must(t, err)
	root := t.TempDir()
	localize := strings.NewReplacer("/etc/skiff/", root+"/").Replace
	must(t, yaml.Unmarshal([]byte(localize(string(spec))), &p))
	container := p.Containers[0]
	for _, m := range container.Mounts {
		for _, v := range p.Volumes {
			if v.Name == m.Name && v.ConfigMap.Name != "" {
				mount(t, m.Path, find(t, localize(manifests), "ConfigMap", v.ConfigMap.Name, "data").(map[string]any))
			} else if v.Name == m.Name && v.Secret.Name == "alice" {
				mount(t, m.Path, map[string]any{"password": "from-the-secret"})
			}
		}
	}
	must(t, os.Symlink(harness.Binary(t), filepath.Join(root, "skiff")))
	cmd := exec.CommandContext(t.Context(), container.Command[0], append(container.Command[1:], container.Args...)...)
	cmd.Env = append(os.Environ(), "PATH="+root+":"+os.Getenv("PATH"), "SKIFF_CONTROLLERS="+c.Controllers()[0],
		"SKIFF_COMMAND_CONFIG="+c.Secrets().PKI().Path("admin", "client.properties"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// runWhileBrokersStart checks that the Job waits for all registrations, and for all brokers but one.
func runWhileBrokersStart(t *testing.T, c *harness.Cluster, manifests string) {
	t.Helper()
	three := exec.Command(harness.Binary(t), "kubernetes", "await", "--brokers=3")
	three.Env = append(os.Environ(), "SKIFF_DATA="+c.Dir())
	harness.StartProcess(t, three, "").AwaitLine(t, "broker 3 has not registered")
	c.StopNode("b1")
	c.StopNode("b2")
	job := harness.StartProcess(t, jobOf(t, c, manifests), "")
	job.AwaitLine(t, "only 0 of 2 brokers are up")
	c.StartNode("b1")
	if code := job.Wait(t); code != 0 {
		t.Fatalf("exit code %d:\n%s", code, job.Output())
	}
	c.Restart("b2")
}

const small = `broker.replicas=2,config.default\.replication\.factor=2`

func TestJobAppliesTheFileToARealCluster(t *testing.T) {
	page := harness.InChapter(t, "../../../docs/operate/kubernetes.md", "Clients")[0].Text
	first := render(t, small, "--values", save(t, page))
	c := harness.Start(t, harness.Options{Secure: true, Controllers: 1, Brokers: 2})
	skiff := func(line string) string {
		t.Helper()
		out, err := c.Skiff(strings.Fields(line)...)
		must(t, err)
		return out
	}
	// The admin pod runs this command.
	skiff("acl add --allow-principal User:CN=console --operation describe " +
		"--cluster --topic * --group * --transactional-id *")

	runWhileBrokersStart(t, c, first)
	exported := skiff("export")
	for _, want := range []string{"orders", "604800000", "name: alice", "billing"} {
		if !strings.Contains(exported, want) {
			t.Fatalf("the cluster lacks %q:\n%s", want, exported)
		}
	}

	run := func(values, file string) (string, error) {
		out, err := jobOf(t, c, render(t, small+values, "--set-file", "apply.file="+save(t, file))).CombinedOutput()
		t.Logf("%s", out)
		return string(out), err
	}
	_, err := run(",apply.prune=true", exported) // it lists the console's ACLs itself
	must(t, err)
	const risky = "scope: {kinds: [topics, acls]}\nacls: []\ntopics:\n  - {name: orders, partitions: 7}\n"
	out, err := run(",apply.prune=true", risky)
	confirm := "," + regexp.MustCompile(`apply\.confirm=\S+`).FindString(out)
	if err == nil || confirm == "," {
		t.Fatalf("want a failure that names the confirmation, got %v", err)
	}
	if _, err := run(",apply.prune=true"+confirm, strings.Replace(risky, "7", "8", 1)); err == nil {
		t.Error("the confirmation works for another file")
	}
	if now := skiff("export"); now != exported {
		t.Fatalf("plans without a confirmation changed the cluster from\n%s\nto\n%s", exported, now)
	}
	_, err = run(",apply.prune=true"+confirm, risky)
	must(t, err)
	if now := skiff("export --kind topics,acls"); !strings.Contains(now, "partitions: 7") ||
		strings.Contains(now, "alice") || strings.Count(now, "CN=console") != 4 {
		t.Errorf("want 7 partitions, and only the console's ACLs:\n%s", now)
	}
}

func TestJobRunsOnlyWithAFileAndNotBeforeARestore(t *testing.T) {
	if strings.Contains(render(t, ""), "skiff-apply") {
		t.Error("the Job exists without a file")
	}
	for values, want := range map[string]string{"": "post-install,post-upgrade", ",quorum.init=false": "post-upgrade"} {
		manifests := render(t, "apply.file.topics[0].name=a"+values)
		if got := find(t, manifests, "Job", "skiff-apply", "metadata", "annotations", "helm.sh/hook"); got != want {
			t.Errorf("%s: the hooks are %v, want %s", values, got, want)
		}
		labels := find(t, manifests, "Job", "skiff-apply", "spec", "template", "metadata", "labels").(map[string]any)
		admitted := fmt.Sprint(find(t, manifests, "NetworkPolicy", "skiff-quorum", "spec", "ingress"))
		if delete(labels, "app.kubernetes.io/component"); !strings.Contains(admitted, fmt.Sprint(labels)) {
			t.Errorf("the NetworkPolicy %s does not admit the labels %v", admitted, labels)
		}
	}
}
