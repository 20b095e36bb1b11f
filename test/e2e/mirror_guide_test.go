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

// The commands of the guide run as written, with Skiff as the source. test/compat/mirror moves from a real Kafka.
func TestTheGuideMovesAnApplicationInAndBack(t *testing.T) {
	t.Parallel()
	harness.SkipIfShort(t)
	dir := t.TempDir()
	options := harness.Options{Controllers: 1, Brokers: 1, Set: []string{"mirror.config.dir=" + dir}}
	old, c := harness.Start(t, options), harness.Start(t, options)
	address := old.BootstrapServers()[0]
	for _, name := range []string{"old.properties", "main.properties", "old-admin.properties", "billing.password"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("bootstrap.servers="+address), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	shell := harness.NewShell(t, dir)
	shell.Export("SKIFF_DATA=" + c.Dir())
	shell.Define("there", fmt.Sprintf(`SKIFF_DATA=%q skiff "$@"`, old.Dir()))
	try := func(script, want string) error {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		out, _, err := shell.Run(ctx, strings.ReplaceAll(script, "old:9092", address))
		if err != nil || !strings.Contains(out, want) {
			return errors.Join(err, fmt.Errorf("%s\nwant %q, got:\n%s", script, want, out))
		}
		return nil
	}
	run := func(script, want string) {
		t.Helper()
		if err := try(script, want); err != nil {
			t.Fatal(err)
		}
	}
	await := func(script, want string) {
		t.Helper()
		harness.Eventually(t, patience, script, func() error { return try(script, want) })
	}
	var blocks []string
	for _, b := range harness.ReadBlocks(t, "../../docs/operate/mirroring.md") {
		if b.Language == "sh" {
			blocks = append(blocks, b.Text)
		}
	}
	follow := func(want string) {
		t.Helper()
		run(blocks[0], want)
		blocks = blocks[1:]
	}

	run(`there topic create invoices billing-store other --partitions 1; seq 5512 | there topic produce invoices
		there group reset billing invoices --to-offset 5000 --create; there quota set --user billing producer_byte_rate=1000000`, "")
	follow("3 topics")
	shell.Export("SKIFF_SOURCE_CONFIG=old.properties")
	follow("")
	await("skiff mirror status old", "3 copying")
	follow("")
	follow("promoted 2 topics")
	run("skiff quota list", "billing")
	run("skiff group describe billing", "5000")
	run("seq 5513 5530 | skiff topic produce invoices", "")
	follow("")
	run(`diff <(seq 5530) <(there topic consume invoices); there group describe billing`, "5520")
	follow("")
	run("there topic create later --partitions 1; seq 3 | there topic produce later; skiff mirror create main --topics later", "")
	await("skiff topic consume later | tail -1", "3")
	old.Stop()
	follow("promoted 1 topic")
	run("echo 4 | skiff topic produce later; diff <(seq 4) <(skiff topic consume later)", "")
	if len(blocks) > 0 {
		t.Errorf("the test does not run %q", blocks)
	}
}
