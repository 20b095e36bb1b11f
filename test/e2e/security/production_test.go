package security

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/test/harness"
)

// productionSetup runs the section "A production setup" of docs/operate/security.md.
// It replaces only addresses and paths.
type productionSetup struct {
	t         *testing.T
	dir       string
	sh        *harness.Shell
	addresses map[string]string           // from the document's host:port to the test's
	processes map[string]*harness.Process // by holder
}

func productionBlocks(t *testing.T) (blocks []string) {
	t.Helper()
	for _, b := range harness.InChapter(t, "../../../docs/operate/security.md", "A production setup") {
		blocks = append(blocks, b.Text)
	}
	if len(blocks) != 6 {
		t.Fatalf("the section has %d code blocks, and this test runs 6", len(blocks))
	}
	return blocks
}

// localize replaces addresses, and makes paths relative to a node's working directory.
func (p *productionSetup) localize(text string) string {
	text = strings.NewReplacer("/etc/skiff", ".", "/var/lib/skiff", "data").Replace(text)
	return regexp.MustCompile(`\w+\.example(:\d+)?`).ReplaceAllStringFunc(text, func(address string) string {
		if !strings.Contains(address, ":") {
			return "127.0.0.1"
		}
		if p.addresses[address] == "" {
			p.addresses[address] = harness.FreeAddress(p.t)
		}
		return p.addresses[address]
	})
}

func (p *productionSetup) shell(script string) error {
	if out, _, err := p.sh.Run(p.t.Context(), p.localize(script)); err != nil {
		return fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return nil
}

// start runs the nth node of a role. The properties are those of the first one.
func (p *productionSetup) start(holder pki.Holder, n int, properties, line string) {
	p.t.Helper()
	dir := filepath.Join(p.dir, "pki", holder.Name)
	properties = regexp.MustCompile(`(?m)^(node\.id|listeners|admin\.listeners)=.*`).ReplaceAllStringFunc(properties, func(setting string) string {
		return regexp.MustCompile(`1\b`).ReplaceAllString(setting, fmt.Sprint(n))
	})
	saveLines(p.t, filepath.Join(dir, "server.properties"), p.localize(properties))
	cmd := exec.Command(harness.Binary(p.t), strings.Fields(p.localize(line))[1:]...)
	cmd.Dir = dir
	p.processes[holder.Name] = harness.StartProcess(p.t, cmd, filepath.Join(p.dir, holder.Name+".log"))
}

const asAlice = " --command-config alice.properties --bootstrap-server b1.example:9092"

// startProduction follows the section, and returns when all nodes are ready.
func startProduction(t *testing.T) *productionSetup {
	t.Helper()
	blocks := productionBlocks(t)
	create, quorum, broker, start, initialise, client := blocks[0], blocks[1], blocks[2], blocks[3], blocks[4], blocks[5]
	p := &productionSetup{t: t, dir: harness.NewDir(t), addresses: map[string]string{}, processes: map[string]*harness.Process{}}
	p.sh = harness.NewShell(t, p.dir)
	if err := p.shell(create); err != nil {
		t.Fatal(err)
	}
	for n := 1; n <= 3; n++ {
		p.start(pki.Controller(int32(100+n)), n, quorum, start)
		p.start(pki.Broker(int32(n)), n, broker, strings.Replace(start, "quorumd", "brokerd", 1))
	}
	saveLines(t, filepath.Join(p.dir, "alice.properties"), client)
	scripts := []string{
		initialise,
		"skiff health --command-config pki/admin/client.properties --controllers c1.example:9093 --admin https://b1.example:9645,https://b2.example:9645,https://b3.example:9645",
		"skiff topic describe orders" + asAlice + " || skiff topic create orders" + asAlice,
		// The list comes without a warning once all brokers have the user, the ACLs and the topic.
		`warning=$(skiff topic list --command-config pki/admin/client.properties --controllers c1.example:9093 2>&1 >/dev/null); test -z "$warning"`,
	}
	for _, script := range scripts {
		harness.Eventually(t, patience, "the commands succeed", func() error { return p.shell(script) })
	}
	return p
}

func TestProductionSetup(t *testing.T) {
	t.Parallel()
	p := startProduction(t)
	if err := p.shell("skiff topic create payroll" + asAlice); err == nil ||
		!strings.Contains(err.Error(), "TOPIC_AUTHORIZATION_FAILED") {
		t.Errorf("creating a topic without an ACL: %v", err)
	}

	certificates := pki.Directory(filepath.Join(p.dir, "pki"))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	got := saramaApp(ctx, t,
		appLogin{server: p.addresses["b1.example:9092"], tls: p.ca().ClientConfig(nil), scram: true}, "orders")
	if got != appValue {
		t.Errorf("read %q, want %q", got, appValue)
	}
	for _, admin := range []string{"c1.example:9644", "b1.example:9645"} {
		harness.Eventually(t, patience, "/metrics needs a certificate", func() error {
			err := localcluster.CheckHealth(ctx, "https://"+p.addresses[admin], "/metrics")
			if err == nil || !strings.Contains(err.Error(), "needs a client certificate") {
				return errors.Join(errors.New("the request was not rejected"), err)
			}
			return nil
		})
	}
	for _, address := range []string{"c1.example:9093", "c1.example:9644", "b1.example:9092", "b1.example:9094", "b1.example:9645"} {
		t.Run("testssl/"+address, func(t *testing.T) { scanPort(t, p.addresses[address], certificates.Path("", pki.CAFile)) })
	}
}
