package cli

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/exit"
)

func fillTopic(t *testing.T, c *brokerdtest.Cluster, topic string, records int, options ...kgo.Opt) {
	t.Helper()
	cl := c.Client(options...)
	defer cl.Close()
	for range records {
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte("value")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDeniedColumnsAreLeftOutWithANote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, func(cfg *brokerd.Config) { cfg.Access = access.Settings{Enabled: true, AllowIfNoACL: true} })
		c.CreateTopic("orders", 1, 1, map[string]*string{"retention.ms": new("-1")})
		c.CreateTopic("payroll", 1, 1, nil)
		fillTopic(t, c, "orders", 7)
		k := brokersTool(c)
		expect := func(out, pattern string) {
			t.Helper()
			if !regexp.MustCompile(pattern).MatchString(out) {
				t.Errorf("the output does not match %q:\n%s", pattern, out)
			}
		}
		expect(expectExit(t, k.command("topic describe"), "orders", exit.CodeOK, "retention.ms=-1"),
			`orders-0 +1 +1 +1 +0 +7 +511 B\n`)
		expect(expectExit(t, k.command("topic list"), "", exit.CodeOK, "SIZE"), `orders +1 +1 +0 +0 +511 B\n`)
		expect(expectExit(t, k.command("broker list"), "", exit.CodeOK, "FREE"),
			`1 +active +- +2 +2 +0 +511 B +[\d.]+ .iB \(\d+%\)\n`)
		expectExit(t, k.command("broker describe"), "1", exit.CodeOK, "leader, 511 B")

		admin := kadm.NewClient(c.Client())
		defer admin.Close()
		onlyForOthers := func(resource *kadm.ACLBuilder) {
			t.Helper()
			created, err := admin.CreateACLs(t.Context(),
				resource.Allow("User:other").Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral))
			if err != nil || len(created) != 1 || created[0].Err != nil {
				t.Fatalf("created %+v: %v", created, err)
			}
			c.AwaitSame()
		}
		onlyForOthers(kadm.NewACLs().Topics("payroll"))
		expectExit(t, brokersTool(c).command("broker wait"),
			"1", exit.CodeFailed, "cannot check the replicas of topic payroll")
		expect(expectExit(t, k.command("topic describe"), "orders payroll",
			exit.CodeFailed, "payroll: TOPIC_AUTHORIZATION_FAILED"), "orders-0")

		onlyForOthers(kadm.NewACLs().Clusters())
		const note = "sizes are not shown, because they need Describe on the cluster"
		for _, out := range []string{
			expectExit(t, k.command("topic describe"), "orders", exit.CodeOK, note),
			expectExit(t, k.command("topic list"), "", exit.CodeOK, note),
			expectExit(t, k.command("broker list"), "", exit.CodeOK, note),
			expectExit(t, k.command("broker describe"), "1", exit.CodeOK, note),
		} {
			if strings.Contains(out, "SIZE") || strings.Contains(out, "payroll") || strings.Count(out, note) != 1 {
				t.Errorf("want one note, and nothing that is denied:\n%s", out)
			}
		}
	})
}
