package cli

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/cmd/app/cli/security"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/cmd/app/manifest/plan"
	"github.com/skiffmq/skiff/cmd/app/manifest/remote"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// randomChange returns a command that an undo can take back. It does not use apply, so that the tests of export and
// apply do not depend on them.
func randomChange(r *rand.Rand, topics []string) string {
	of := func(words ...string) string { return words[r.IntN(len(words))] }
	config := func(target string, settings ...string) string {
		if setting := of(settings...); r.IntN(4) > 0 || strings.HasPrefix(setting, "min.insync") {
			return "config set " + target + " " + setting
		}
		return "config unset " + target + " " + strings.Split(settings[0], "=")[0]
	}
	name := of("a", "007", "no", "team-a.x", "ü", "a:b")
	switch r.IntN(7) {
	case 0, 1:
		return config("topic "+of(topics...), "retention.ms=9000000",
			"retention.ms=-1", "cleanup.policy=compact,delete", "cleanup.policy=",
			"min.cleanable.dirty.ratio=1e-1", "flush.ms=9223372036854775806",
			"min.insync.replicas=1", "unclean.leader.election.enable=TRUE")
	case 2:
		return config("cluster", "log.retention.ms=7000000",
			"log.retention.ms=-1", "min.insync.replicas=2", "balance.mode=off")
	case 3:
		return config(of("broker 1", "broker 3"), "max.connections=500",
			"log.retention.bytes=9000000", "listener.name.plaintext.max.connections=400")
	case 4:
		return config("group "+name, "consumer.session.timeout.ms=50000", "consumer.heartbeat.interval.ms=6000")
	case 5:
		return "quota set " + of("user "+name, "client-id "+name, "user "+name+" client-id x") +
			" " + of("request_percentage=0.1", "producer_byte_rate=7", "producer_byte_rate=1e15")
	}
	return fmt.Sprintf("acl add --%s-principal User:%s --operation %s %s %s --resource-pattern-type %s",
		of("allow", "deny"), of(name, "*"),
		of("read", "all", "describe-configs"), of("--topic", "--group",
			"--transactional-id"), name, of("literal", "prefixed"))
}

// fillRandomly creates topics and users, and makes changes. It returns the topics.
func (m *managed) fillRandomly(r *rand.Rand) (topics []string) {
	for _, name := range []string{"1e3", "orders", "team-a.x", "yes"}[r.IntN(2):] {
		m.byHand(fmt.Sprintf("topic create %s --partitions %d --replication-factor %d", name, 1+r.IntN(3), 1+r.IntN(3)))
		topics = append(topics, name)
	}
	m.byHand("acl add --allow-principal User:* --operation read --topic old", "user set alice",
		"user set bob --mechanism "+[]string{"SCRAM-SHA-256", "SCRAM-SHA-512"}[r.IntN(2)],
		"config set cluster min.insync.replicas=1")
	for range 25 {
		m.byHand(randomChange(r, topics))
	}
	return topics
}

// changeRandomly makes changes that can be undone.
func (m *managed) changeRandomly(r *rand.Rand, topics []string) {
	m.byHand("acl remove --principal User:* --operation read",
		"acl add --allow-principal User:new --operation read --topic new")
	for range 15 {
		m.byHand(randomChange(r, topics))
	}
	m.apply(fmt.Sprintf("topics: [{name: %s, replication_factor: %d}]", topics[r.IntN(len(topics))], 1+r.IntN(3)),
		"--yes", exit.CodeOK)
	time.Sleep(10 * time.Second) // the move ends
	m.byHand("topic delete --yes " + strings.Join(topics[:1+r.IntN(2)], " "))
}

func (m *managed) withPasswords(file string) string {
	path := writeText(m.t, filepath.Join(m.t.TempDir(), "password"), "secret")
	return regexp.MustCompile(`- name: (alice|bob)\n`).ReplaceAllString(file, "$0    password_file: "+path+"\n")
}

func (m *managed) expectExport(want string) {
	m.t.Helper()
	if got := m.tool.output(m.t, "export"); got != want {
		m.t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

var applySeeds = flag.Uint64("apply-seeds", 2, "number of random clusters; `make long SUITE=apply` sets it")

func TestRandomClustersSurviveExportApplyAndUndo(t *testing.T) {
	t.Parallel()
	for seed := range *applySeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := rand.New(rand.NewPCG(seed, 0))
				first, second := newManaged(t, 1, seed%2 == 0), newManaged(t, 1, seed%2 == 1)
				topics := first.fillRandomly(r)
				file := first.tool.output(t, "export")
				second.apply(second.withPasswords(file), "--yes", exit.CodeOK)
				second.expectExport(file)
				offset := second.Image().NextOffset()
				if second.apply(second.withPasswords(file), "--prune", exit.CodeOK,
					"nothing to do"); second.Image().NextOffset() != offset {
					t.Error("the second run has changed the metadata")
				}

				time.Sleep(2 * time.Second)
				moment := time.Now().Format(time.RFC3339)
				time.Sleep(2 * time.Second)
				first.changeRandomly(r, topics)
				undo := first.tool.output(t, "export --as-of "+moment)
				first.apply(undo, "--prune --yes", exit.CodeOK, "undelete topic "+topics[0])
				first.expectExport(file)
				again := first.tool.output(t, "export --as-of "+regexp.MustCompile(`as_of: (\d+)`).FindStringSubmatch(undo)[1])
				if again != undo {
					t.Errorf("the offset gives another file:\n%s\n%s", undo, again)
				}
			})
		})
	}
}

func TestAnUndoNamesWhatItCannotBringBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManaged(t, 1, false)
		for _, name := range []string{"grown", "taken", "whole"} {
			m.CreateTopic(name, 1, 3, nil)
		}
		m.CreateTopic("lost", 1, 1, nil)
		m.CreateTopic("holed", 3, 1, nil)
		fillTopic(t, m.Cluster, "whole", 5)
		lost := m.Leader("lost", 0)
		m.byHand("user set alice", "quota set user a request_percentage=5",
			fmt.Sprint("config set broker ", lost.ID, " max.connections=50"))
		undo := m.admin.output(t, fmt.Sprint("export --as-of ", m.Image().AppliedOffset()))
		if now := m.admin.output(t, "export"); strings.Contains(now, "    id: ") || strings.Count(undo, "    id: ") != 5 {
			t.Fatalf("only the export of the past may have ids:\n%s\n%s", now, undo)
		}
		m.byHand("topic alter grown --partitions 2", "topic delete taken lost holed whole --yes",
			"topic create taken --replication-factor 3", "user delete alice",
			"quota set user a request_percentage=6", fmt.Sprint("config unset broker ", lost.ID, " max.connections"))
		taken, _ := m.Image().TopicByName("taken")
		m.Crash(lost)
		time.Sleep(time.Minute)
		m.refuses(undo, "--dry-run", exit.CodeOK, "skip topic whole", fmt.Sprint("broker ", lost.ID, " is down"))
		m.byHand(fmt.Sprint("broker unregister ", lost.ID))

		m.apply(undo, "--prune", exit.CodeUnhealthy, "request_percentage: 6 -> 5", "undelete topic whole", "applied 2 steps",
			"skip topic grown it has 2 partitions and cannot shrink to 1", "skip topic lost no broker has reported a log",
			"skip topic holed no broker has the records of 1 of its partitions next: `skiff topic undelete --id",
			"skip topic taken the name now has the id "+taken.ID().String(), "--name taken-old", "skip user alice",
			fmt.Sprint("skip broker ", lost.ID, " there is no such broker"), "the undo is incomplete")
		var names []string
		for topic := range m.Image().Topics() {
			names = append(names, topic.Name())
		}
		now, _ := m.Image().TopicByName("taken")
		if now.ID() != taken.ID() || !slices.Equal(slices.Sorted(slices.Values(names)), []string{"grown", "taken", "whole"}) {
			t.Errorf("got the topics %q", names)
		}
		m.AwaitElected()
		if got := m.admin.output(t, "topic consume whole"); strings.Count(got, "\n") != 5 {
			t.Errorf("want 5 records, got %q", got)
		}
		m.apply("topics: [{name: holed}]", "", exit.CodeOK, "create topic holed") // without an id, nothing is undeleted
	})
}

func TestAnUndeletedTopicNeverHasTheRetentionThatItWasDeletedWith(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManaged(t, 1, false)
		m.CreateTopic("a", 1, 3, nil)
		m.CreateTopic("b", 1, 3, nil)
		fillTopic(t, m.Cluster, "a", 5)
		m.apply("topics: [{name: a, replication_factor: 1}]", "--yes", exit.CodeOK) // two strays have the old factor
		moment := fmt.Sprint(m.Image().AppliedOffset())
		m.byHand("config set topic a retention.ms=1000", "topic delete a b --yes")
		undo := m.admin.output(t, "export --as-of "+moment)
		ctx, kill := context.WithCancel(t.Context())
		defer kill()
		if _, err := m.interrupted(ctx, undo, kill); err == nil || len(m.Partition("a", 0).Replicas) != 1 {
			t.Fatalf("got %v and %v, want a run that ends after the first undelete", err, m.Partition("a", 0))
		}
		time.Sleep(6 * time.Minute) // brokers apply the retention every five minutes
		if got := m.admin.output(t, "topic consume a"); strings.Count(got, "\n") != 5 {
			t.Errorf("want 5 records, got %q", got)
		}
		m.byHand("config set cluster log.retention.ms=1000")
		m.refuses(m.admin.output(t, "export --prefix b --as-of "+moment), "--prune", exit.CodeFailed,
			"undelete topic b retention.ms: the default has changed since that moment", "(86400000 -> 1000)")
	})
}

func TestAnUndoAsksBeforeItUndeletesFewerReplicas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManaged(t, 1, false)
		m.CreateTopic("raised", 1, 1, nil)
		m.CreateTopic("lowered", 1, 3, nil)
		m.apply("topics: [{name: lowered, replication_factor: 1}]", "--yes", exit.CodeOK)
		time.Sleep(10 * time.Second) // the move ends
		moment := fmt.Sprint(m.Image().AppliedOffset())
		m.apply("topics: [{name: raised, replication_factor: 3}]", "", exit.CodeOK)
		time.Sleep(10 * time.Second)
		m.byHand("topic delete raised lowered --yes")
		m.refuses(m.admin.output(t, "export --prefix raised --as-of "+moment), "", exit.CodeFailed,
			"undelete topic raised replication_factor: 3 -> 1 needs a confirmation")
		m.apply(m.admin.output(t, "export --prefix lowered --as-of "+moment), "", exit.CodeOK, "undelete topic lowered")
	})
}

// interrupted plans a file and runs it. It calls stop before each request but the first.
func (m *managed) interrupted(ctx context.Context, file string, stop func()) (*plan.Plan, error) {
	m.t.Helper()
	want, err := manifest.Load([]string{"-"}, strings.NewReader(file))
	if err != nil {
		m.t.Fatal(err)
	}
	c, err := m.tool.session().OpenCluster()
	if err != nil {
		m.t.Fatal(err)
	}
	defer c.Close()
	last := 0
	r := &remote.Remote{
		Cluster: c, Context: session.RequestContext, Warn: func(string) {},
		Salt: func(_ manifest.User, c *controllerv1.ScramUpsertion) (*controllerv1.ScramUpsertion, error) {
			return security.ScramUpsertion(c.GetName(), fsm.ScramMechanism(c.GetMechanism()), c.GetIterations(), "secret")
		},
		Progress: func(phase string, done, total int) {
			if phase == "applying" && done > last && done < total {
				last = done
				stop()
			}
		},
	}
	p, err := r.Plan(ctx, want, remote.Options{Prune: true})
	if err != nil {
		m.t.Fatal(err)
	}
	return p, r.Run(ctx, p)
}

// prepareEveryAction returns a file whose plan has every action, and the export after that plan.
func (m *managed) prepareEveryAction() (file, result string) {
	m.apply(shop+"quotas: [{user: a, limits: {request_percentage: 5}}]", "", exit.CodeOK)
	m.byHand("topic create back --replication-factor 2", "topic create new", "user set alice")
	result = m.admin.output(m.t, "export")
	file = m.admin.output(m.t, fmt.Sprint("export --as-of ", m.Image().AppliedOffset()))
	m.byHand("config set topic back segment.ms=5000",
		"topic delete back new events --yes", "topic create events --replication-factor 1",
		"topic create gone", "user delete alice", "quota unset user a request_percentage",
		"config set cluster log.retention.ms=9000000",
		"config set topic orders retention.ms=8000000", "acl remove --principal User:a",
		"acl add --allow-principal User:b --operation read --topic b",
		"acl add --deny-principal User:b --operation write --topic b")
	file = regexp.MustCompile(`(name: (?:new|events)\n)    id: .*\n`).ReplaceAllString(file, "$1")
	grow := strings.NewReplacer("partitions: 2", "partitions: 3")
	return m.withPasswords(grow.Replace(file)) + "---\nscope: {kinds: [topics]}\ntopics: [{name: gone, state: absent}]",
		grow.Replace(result)
}

func TestTheNextRunFinishesWhatAKilledCommandLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManaged(t, 1, false)
		file, want := m.prepareEveryAction()
		var left []*plan.Step
		actions := map[plan.Action]bool{}
		for runs := 0; ; runs++ {
			ctx, kill := context.WithCancel(t.Context())
			p, err := m.interrupted(ctx, file, kill)
			if kill(); runs > 0 && len(p.Steps) >= len(left) {
				t.Fatalf("run %d has %d steps, and the one before it had %d", runs, len(p.Steps), len(left))
			}
			if left, actions[p.Steps[0].Action] = p.Steps, true; err == nil {
				break
			}
		}
		if m.expectExport(want); len(actions) != 12 {
			t.Errorf("the runs began only with %v", actions)
		}
	})
}

func TestTheNextRunFinishesAfterTheControllerWasKilled(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("it holds more than 20 elections")
	}
	// With a delay, the controller dies while it handles the next request.
	for _, delay := range []time.Duration{0, 1500 * time.Microsecond} {
		t.Run(delay.String(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m := newManaged(t, 3, false)
				file, want := m.prepareEveryAction()
				for _, n := range m.Quorum.Nodes {
					m.Quorum.Net.Delay("tool", n.Name, time.Millisecond)
					m.Quorum.Net.Delay(n.Name, "tool", time.Millisecond)
				}
				kills, idle := 0, make(chan struct{}, 1)
				idle <- struct{}{}
				for finished := false; !finished; {
					_, err := m.interrupted(t.Context(), file, func() {
						<-idle
						active := m.Quorum.Active()
						kills++
						time.AfterFunc(delay, func() {
							m.Quorum.Crash(active)
							m.Quorum.Start(active)
							idle <- struct{}{}
						})
					})
					<-idle
					idle <- struct{}{}
					if m.Quorum.Active(); kills > 50 {
						t.Fatalf("no end after %d kills: %v", kills, err)
					}
					finished = err == nil
				}
				if m.expectExport(want); kills < 10 {
					t.Errorf("only %d kills", kills)
				}
			})
		})
	}
}
