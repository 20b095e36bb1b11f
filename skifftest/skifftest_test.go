package skifftest_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/skifftest"
)

const topic = "orders"

func connect(t *testing.T, servers []string, options ...kgo.Opt) (context.Context, *kgo.Client) {
	t.Helper()
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(servers...), kgo.DefaultProduceTopic(topic),
		kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(50*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx, client
}

func produce(t *testing.T, servers []string, value string) {
	t.Helper()
	ctx, client := connect(t, servers)
	if err := client.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, servers []string, want ...string) {
	t.Helper()
	ctx, client := connect(t, servers, kgo.ConsumeTopics(topic),
		kgo.ConsumerGroup("readers"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	var got []string
	for len(got) < len(want) && ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		t.Fatalf("read %q, want %q", got, want)
	}
}

// awaitLeader waits until a broker reports a leader other than old.
func awaitLeader(t *testing.T, broker *skifftest.Node, old int32) int32 {
	t.Helper()
	ctx, client := connect(t, []string{broker.Address()})
	for ticks := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-ticks {
		attempt, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
		topics, err := kadm.NewClient(client).ListTopics(attempt, topic)
		cancel()
		if leader := topics[topic].Partitions[0].Leader; err == nil && leader > 0 && leader != old {
			return leader
		}
	}
	t.Fatalf("broker %d is still the leader", old)
	return 0
}

func TestClusterServesClientsAndIsRemoved(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: starts processes")
	}
	t.Parallel()
	var servers []string
	t.Run("test", func(t *testing.T) {
		servers = skifftest.Start(t).BootstrapServers()
		produce(t, servers, "first")
		for _, value := range []string{"aborted", "committed"} {
			ctx, client := connect(t, servers, kgo.TransactionalID("tx"))
			err := errors.Join(client.BeginTransaction(), client.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr(),
				client.EndTransaction(ctx, value == "committed"))
			if err != nil {
				t.Fatal(err)
			}
		}
		expect(t, servers, "first", "committed")
	})
	for _, server := range servers {
		if conn, err := net.Dial("tcp", server); err == nil {
			conn.Close()
			t.Errorf("%s still listens after the test", server)
		}
	}
}

func TestFaultsMoveTheLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: starts processes")
	}
	t.Parallel()
	for name, fault := range map[string]struct {
		inject, repair func(*skifftest.Node)
		options        []skifftest.Option
	}{
		"kill":  {inject: (*skifftest.Node).Kill, repair: (*skifftest.Node).Restart},
		"stop":  {inject: (*skifftest.Node).Stop, repair: (*skifftest.Node).Restart},
		"pause": {inject: (*skifftest.Node).Pause, repair: (*skifftest.Node).Resume},
		"cut":   {inject: (*skifftest.Node).Cut, repair: (*skifftest.Node).Heal, options: []skifftest.Option{skifftest.NetworkFaults()}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := skifftest.Start(t, append(fault.options, skifftest.Brokers(3))...)
			produce(t, c.BootstrapServers(), "before")
			old := awaitLeader(t, c.Broker(1), 0)
			fault.inject(c.Broker(old))
			survivor := c.Broker(old%3 + 1)
			awaitLeader(t, survivor, old)
			produce(t, []string{survivor.Address()}, "during")
			fault.repair(c.Broker(old))
			c.Broker(old).AwaitReady()
			expect(t, c.BootstrapServers(), "before", "during")
		})
	}
}

func TestKilledControllerIsReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: starts processes")
	}
	t.Parallel()
	c := skifftest.Start(t, skifftest.Controllers(3))
	old := c.ActiveController()
	old.Kill()
	if c.ActiveController().Address() == old.Address() {
		t.Error("the killed controller is still active")
	}
	produce(t, c.BootstrapServers(), "first")
}

// Each cluster runs until the benchmark ends, so use a small count: -benchtime 10x.
func BenchmarkStartThreeBrokers(b *testing.B) {
	for b.Loop() {
		skifftest.Start(b, skifftest.Brokers(3))
	}
}
