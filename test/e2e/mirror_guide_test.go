package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

// guideRun runs the code blocks of a guide in order. Each method wants a text in the output.
type guideRun struct {
	t       *testing.T
	shell   *harness.Shell
	address string
	blocks  []string
}

func (g *guideRun) try(script, want string) error {
	ctx, cancel := context.WithTimeout(g.t.Context(), patience)
	defer cancel()
	out, _, err := g.shell.Run(ctx, strings.ReplaceAll(script, "old:9092", g.address))
	if err != nil || !strings.Contains(out, want) {
		return errors.Join(err, fmt.Errorf("%s\nwant %q, got:\n%s", script, want, out))
	}
	return nil
}

func (g *guideRun) run(script, want string) {
	g.t.Helper()
	if err := g.try(script, want); err != nil {
		g.t.Fatal(err)
	}
}

func (g *guideRun) await(script, want string) {
	g.t.Helper()
	harness.Eventually(g.t, patience, script, func() error { return g.try(script, want) })
}

// follow runs the next block.
func (g *guideRun) follow(want string) {
	g.t.Helper()
	g.run(g.blocks[0], want)
	g.blocks = g.blocks[1:]
}

// The commands of the guide run as written, with Skiff as the source. test/compat/mirror moves from a real Kafka.
func TestTheGuideMovesAnApplicationInAndBack(t *testing.T) {
	t.Parallel()
	harness.SkipIfShort(t)
	dir := t.TempDir()
	options := harness.Options{Controllers: 1, Brokers: 1, Set: []string{"mirror.config.dir=" + dir}}
	old, c := harness.Start(t, options), harness.Start(t, options)
	address := old.BootstrapServers()[0]
	for _, name := range []string{
		"old.properties", "retry.properties", "main.properties", "old-admin.properties", "billing.password",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("bootstrap.servers="+address), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	shell := harness.NewShell(t, dir)
	shell.Export("SKIFF_DATA=" + c.Dir())
	shell.Define("there", fmt.Sprintf(`SKIFF_DATA=%q skiff "$@"`, old.Dir()))
	g := &guideRun{t: t, shell: shell, address: address}
	for _, b := range harness.ReadBlocks(t, "../../docs/operate/mirroring.md") {
		if b.Language == "sh" {
			g.blocks = append(g.blocks, b.Text)
		}
	}
	run, await, follow := g.run, g.await, g.follow

	run(`there topic create invoices billing-store other --partitions 1; seq 5512 | there topic produce invoices
		there group reset billing invoices --to-offset 5000 --create; there quota set user billing producer_byte_rate=1000000`, "")
	follow("3 topics")
	shell.Export("SKIFF_SOURCE_CONFIG=old.properties")
	follow("")
	await("skiff mirror status old", "3 copying")
	await("skiff group list", "billing")
	run("skiff explain group billing", "may still run on its source")
	run("echo 1 | skiff topic produce invoices 2>&1 || true", "skiff mirror promote")
	follow("")
	follow("promoted 2 topics")
	run("skiff quota list", "billing")
	run("skiff group describe billing", "5000")
	run("seq 5513 5530 | skiff topic produce invoices", "")
	follow("5512")
	run(`diff <(seq 5530) <(there topic consume invoices); there group describe billing`, "5520")
	follow("")
	await("skiff topic consume invoices | tail -1", "5530")
	run("skiff mirror status old; skiff mirror verify retry", "")
	follow("")
	run("there topic create later --partitions 1; seq 3 | there topic produce later; skiff mirror create main --topics later", "")
	await("skiff topic consume later | tail -1", "3")
	old.Stop()
	follow("promoted 1 topic")
	run("echo 4 | skiff topic produce later; diff <(seq 4) <(skiff topic consume later)", "")
	if len(g.blocks) > 0 {
		t.Errorf("the test does not run %q", g.blocks)
	}
}
