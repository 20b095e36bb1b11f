package security

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// The brokers have no ACLs. Their certificates let them verify transactions and send markers.
func TestATransactionNeedsOnlyTheRightsOfItsProducer(t *testing.T) {
	t.Parallel()
	c := startSecure(t, 2)
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	connect := func(options ...kgo.Opt) *kgo.Client {
		client, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.BootstrapServers()...))...)
		check(nil, err)
		t.Cleanup(client.Close)
		return client
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	admin := kadm.NewClient(connect(c.KafkaOptions()...))
	check(admin.AlterUserSCRAMs(ctx, nil,
		[]kadm.UpsertSCRAM{{User: "carol", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "secret"}}))
	check(admin.CreateTopics(ctx, 2, 2, nil, "orders")) // one partition is led by the coordinator, and one is not
	skiff(t, c, "acl", "add", "--principal", "User:carol", "--producer", "--topic", "orders", "--transactional-id", "shop")
	login := kgo.SASL(scram.Auth{User: "carol", Pass: "secret"}.AsSha512Mechanism())
	awaitVisibleTopics(ctx, t, connect(c.TLSDialer(), login), "orders")

	if _, _, err := connect(c.TLSDialer(), login, kgo.TransactionalID("bank")).ProducerID(ctx); !errors.Is(err,
		kerr.TransactionalIDAuthorizationFailed) {
		t.Errorf("another transactional id: %v", err)
	}
	producer := connect(c.TLSDialer(), login, kgo.TransactionalID("shop"),
		kgo.DefaultProduceTopic("orders"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	for _, value := range []string{"aborted", "committed"} {
		check(nil, producer.BeginTransaction())
		check(producer.ProduceSync(ctx, kgo.StringRecord(value), kgo.StringRecord(value)).First())
		check(nil, producer.EndTransaction(ctx, value == "committed"))
	}
	consumer := connect(append(c.KafkaOptions(), kgo.ConsumeTopics("orders"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	for read := map[int32]bool{}; len(read) < 2; {
		fetched := consumer.PollFetches(ctx)
		check(nil, fetched.Err())
		for _, r := range fetched.Records() {
			if read[r.Partition] = true; string(r.Value) != "committed" {
				t.Fatalf("read %q", r.Value)
			}
		}
	}
}
