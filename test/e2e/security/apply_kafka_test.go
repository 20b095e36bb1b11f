package security

import (
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/test/harness"
)

var kafkaJars = flag.String("kafka", "",
	"directory with the jars of Apache Kafka; `make long SUITE=kafka-export` sets it")

// fillKafka gives Apache Kafka objects of every kind, without the skiff tool.
func fillKafka(t *testing.T, address string) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	admin, ctx := kadm.NewClient(client), t.Context()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	set := func(key, value string) kadm.AlterConfig { return kadm.AlterConfig{Name: key, Value: &value} }
	check(admin.CreateTopic(ctx, 3, 1, map[string]*string{
		"cleanup.policy": new("compact,delete"), "retention.ms": new("86400000"),
		"min.cleanable.dirty.ratio": new("0.25"), "max.compaction.lag.ms": new("9223372036854775806"),
		"leader.replication.throttled.replicas": new("0:1"),
	}, "orders"))
	check(admin.CreateTopic(ctx, 1, 1, map[string]*string{"remote.log.copy.disable": new("true")}, "tiered"))
	check(admin.AlterBrokerConfigs(ctx,
		[]kadm.AlterConfig{set("log.retention.ms", "172800000"), set("num.io.threads", "9")}))
	check(admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{set("max.connections", "5000")}, 1))
	group := []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "billing",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "consumer.session.timeout.ms", Value: new("50000")},
			{Name: "share.auto.offset.reset", Value: new("earliest")},
		},
	}}
	check(client.Request(ctx, &kmsg.IncrementalAlterConfigsRequest{Resources: group}))
	check(admin.CreateACLs(ctx, kadm.NewACLs().Allow("User:alice").AllowHosts().Topics("orders").Groups("billing").
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead)))
	check(admin.CreateACLs(ctx, kadm.NewACLs().Deny("User:bob").DenyHosts("10.1.2.3").TransactionalIDs("pay-").
		ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpAll)))
	check(admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("alice")}, {Type: "client-id"}},
		Ops: []kadm.AlterClientQuotaOp{
			{Key: "producer_byte_rate", Value: 1048576}, {Key: "request_percentage", Value: 12.5},
		},
	}, {
		Entity: kadm.ClientQuotaEntity{{Type: "ip", Name: new("10.1.2.3")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "connection_creation_rate", Value: 77}},
	}}))
	check(admin.AlterUserSCRAMs(ctx, nil,
		[]kadm.UpsertSCRAM{{User: "carol", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "secret"}}))
	harness.Eventually(t, patience, "Kafka has an internal topic", func() error {
		_, err := admin.FetchOffsets(ctx, "billing")
		return err
	})
}

func TestExportOfApacheKafkaAppliesToSkiff(t *testing.T) {
	if *kafkaJars == "" {
		t.Skip("run `make long SUITE=kafka-export`")
	}
	kafka := harness.StartKafka(t, harness.KafkaOptions{Jars: *kafkaJars, Set: []string{
		"super.users=User:ANONYMOUS", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	}}).Servers[0]
	fillKafka(t, kafka)
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1})
	both := []string{
		"name: orders", "partitions: 3", "compact,delete", "86400000", "0.25", "9223372036854775806", "name: tiered",
		"172800000", "5000", "50000", "User:alice", "pay-", "1048576", "12.5", "connection_creation_rate",
		"!__consumer_offsets", "!throttled",
	}
	harness.Eventually(t, patience, "Kafka's broker has the last change", func() error {
		users, err := c.Skiff("export", "--kind", "users", "--bootstrap-server", kafka)
		if err == nil && !strings.Contains(users, "carol") {
			err = fmt.Errorf("the export is:\n%s", users)
		}
		return err
	})
	file := filepath.Join(t.TempDir(), "kafka.yaml")
	// The export names the key that Skiff would refuse, and the plan names those that have no effect.
	expectScript(t, c, "skiff export --bootstrap-server "+kafka+" >"+file, 0, "share.auto.offset.reset")
	expectScript(t, c, "cat "+file, 0, append(both, "share.auto.offset.reset")...)
	expectScript(t, c, "skiff apply --yes -f "+file, 0, "skip    user carol",
		"num.io.threads: not set -> 9\n    warning: it has no effect",
		"remote.log.copy.disable: true\n    warning: it has no effect")
	expectScript(t, c, "skiff export", 0, both...)
}
