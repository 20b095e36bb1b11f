package programs

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

// The example uses librdkafka, which speaks the classic transaction protocol. It runs with both group protocols, and is
// killed in the middle of its work.
func TestTheExampleOfTheTransactionsPage(t *testing.T) {
	libs := installed(t, "python")
	example := harness.InChapter(t, "../../../docs/use/transactions.md", "Example")
	for _, protocol := range []string{"consumer", "classic"} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			c := start(t)
			shell := harness.NewShell(t, t.TempDir())
			shell.Export("SKIFF_DATA=" + c.Dir())
			if output, _, err := shell.Run(t.Context(), example[0].Text); err != nil {
				t.Fatalf("%s: %v\n%s", example[0], err, output)
			}
			text := strings.ReplaceAll(example[1].Text, "localhost:9092", c.servers())
			if protocol == "classic" {
				text = strings.ReplaceAll(text, `"group.protocol": "consumer"`, `"session.timeout.ms": 6000`)
			}
			program := func() *harness.Process {
				cmd := exec.Command("python3", "-c", text)
				cmd.Env = append(os.Environ(), "PYTHONPATH="+libs)
				return run(t, cmd)
			}
			var want []string
			for _, n := range numbers(0, 20_000) {
				want = append(want, "invoice for "+n)
			}
			c.produce("orders", numbers(0, len(want)))
			first := program()
			c.awaitRecords("invoices", true, 1)
			first.Kill()
			program()
			c.bounce(0)
			c.awaitExactlyOnce("invoices", want)
			c.awaitCommittedOffsets("billing", int64(len(want)))
			if protocol == "consumer" {
				c.awaitMembers("billing", 1)
			}
		})
	}
}
