package cli

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func promoteByRequest(t *testing.T, c *brokerdtest.Cluster, names ...string) {
	t.Helper()
	req := &controllerv1.PromoteTopicsRequest{Mirror: "old", SourceLost: true}
	for _, name := range names {
		topic, _ := c.Image().TopicByName(name)
		req.Topics = append(req.Topics, &controllerv1.KnownTopic{Name: name, TopicId: topic.ID().Bytes()})
	}
	if _, err := c.Controller().PromoteTopics(t.Context(), req); err != nil {
		t.Fatal(err)
	}
	c.AwaitSame()
}

func TestAMirroredTopicIsLabelledAndLeftAloneUntilItsPromotion(t *testing.T) {
	const file = `
scope: {kinds: [topics]}
topics:
- {name: orders, partitions: 2, configs: {segment.ms: 99999}}
- {name: old, state: absent}
`
	bothWays(t, func(t *testing.T, m *managed) {
		m.MirrorWithoutSource("old", "orders", "old")
		for _, flags := range []string{"--check", "--prune --yes"} {
			m.refuses(file, flags, exit.CodeOK, "keep topic orders (mirrored", "keep topic old (mirrored",
				"apart from 2 mirrored topics")
		}
		labelled := func(want bool) {
			for _, line := range []string{"topic list", "topic describe orders"} {
				if out := m.tool.output(t, line); strings.Contains(out, "read-only: follows mirror old") != want {
					t.Errorf("%s: want a label: %t\n%s", line, want, out)
				}
			}
		}
		labelled(true)
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), m.Client())
		if err != nil || resp.Topics[0].UnknownTags.Len() > 0 {
			t.Errorf("a client that has not asked gets %+v (%v)", resp, err)
		}
		expectExit(t, m.tool.command("topic alter orders"), "--partitions 2", exit.CodeFailed, "skiff mirror promote old")

		promoteByRequest(t, m.Cluster, "orders", "old")
		labelled(false)
		m.apply(file, "--check", exit.CodeUnhealthy, "3 places")
		m.apply(file, "--yes", exit.CodeOK, "applied 3 steps")
	})
}

func TestHistoryDoctorAndConfirmShowAMirror(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		k := toolOf(c.Quorum)
		says := func(line string, code int, texts ...string) string {
			t.Helper()
			out := strings.Join(strings.Fields(expectExit(t, k.command(line), "", code, "")), " ")
			for _, text := range texts {
				if !strings.Contains(out, text) {
					t.Errorf("%s lacks %q: %s", line, text, out)
				}
			}
			return out
		}
		c.MirrorWithoutSource("old", "orders", "events")
		time.Sleep(15 * time.Second)
		out := says("doctor", exit.CodeUnhealthy, "the file for the source cannot be used", "old.properties")
		if strings.Count(out, "mirror old:") != 1 || strings.Contains(out, "mirror has a problem") {
			t.Errorf("doctor repeats the problem: %s", out)
		}

		backup := c.Image()
		promoteByRequest(t, c, "orders")
		says("history", exit.CodeOK, "mirror old: none -> source=source", "topic events: follows mirror old")
		out = says("history orders", exit.CodeOK, "topic orders: follows mirror old",
			"topic orders: promoted from mirror old", "--source-lost")
		if strings.Contains(out, "events") {
			t.Errorf("the history of orders has another topic: %s", out)
		}

		c.DestroyQuorum()
		c.Restore(backup)
		c.AwaitElected()
		says("quorum confirm", exit.CodeOK, "mirror old is paused", "2 topics read-only (events, orders)")
		time.Sleep(15 * time.Second)
		says("doctor", exit.CodeOK, "mirror old is paused", "skiff mirror alter old --paused=false")
	})
}
