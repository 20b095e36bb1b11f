package security

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/skiffmq/skiff/test/harness"
)

// TestACLsFromGrantToRevocation follows one ACL through a cluster whose brokers have no ACLs of their own.
func TestACLsFromGrantToRevocation(t *testing.T) {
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
	acl := kadm.NewACLs().Allow("User:carol").AllowHosts().Topics("shop-").ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpRead,
		kadm.OpWrite)
	check(admin.AlterUserSCRAMs(ctx, nil,
		[]kadm.UpsertSCRAM{{User: "carol", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "secret"}}))
	check(admin.CreateTopics(ctx, 1, 2, map[string]*string{"min.insync.replicas": kmsg.StringPtr("2")},
		"shop-orders", "salaries"))
	check(admin.CreateACLs(ctx, acl))
	login := kgo.SASL(scram.Auth{User: "carol", Pass: "secret"}.AsSha512Mechanism())
	carol := connect(c.TLSDialer(), login)
	awaitVisibleTopics(ctx, t, carol, "shop-orders")

	// The producer is idempotent and waits for both replicas. The consumer's pattern also matches the hidden topic.
	check(carol.ProduceSync(ctx, &kgo.Record{Topic: "shop-orders"}).First())
	fetched := connect(c.TLSDialer(), login, kgo.ConsumeRegex(), kgo.ConsumeTopics("s.*")).PollFetches(ctx)
	if fetched.Err() != nil || fetched.NumRecords() != 1 {
		t.Fatalf("%d records, error %v", fetched.NumRecords(), fetched.Err())
	}

	// Broker 2 restarts with the ACL still in its own copy of the metadata.
	c.StopNode(c.BrokerNode(2))
	skiff(t, c, "acl", "remove", "--principal", "User:carol", "--timeout", "50s")
	c.StartNode(c.BrokerNode(2))
	awaitVisibleTopics(ctx, t, carol, "")
	if err := connect(c.TLSDialer(), login).ProduceSync(ctx, &kgo.Record{Topic: "shop-orders"}).FirstErr(); !errors.Is(err,
		kerr.TopicAuthorizationFailed) {
		t.Errorf("produce after the revocation: %v", err)
	}
	awaitDenialReport(ctx, t, c, carol)
	expectOutput(t, c, "history --by User:admin", "access control entries")
}

// awaitVisibleTopics waits until both brokers list exactly the given topics to a client.
func awaitVisibleTopics(ctx context.Context, t *testing.T, client *kgo.Client, want string) {
	t.Helper()
	for _, broker := range client.SeedBrokers() {
		harness.Eventually(t, patience, "the visible topics are ["+want+"]", func() error {
			resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, broker)
			if err != nil {
				return err
			}
			var names []string
			for _, topic := range resp.Topics {
				names = append(names, *topic.Topic)
			}
			if strings.Join(names, " ") != want {
				return fmt.Errorf("got %v", names)
			}
			return nil
		})
	}
}

// awaitDenialReport provokes a denial on broker 1, and looks for it in the log and in the metrics.
func awaitDenialReport(ctx context.Context, t *testing.T, c *harness.Cluster, client *kgo.Client) {
	t.Helper()
	node := c.Node(c.BrokerNode(1))
	logged := regexp.MustCompile(`access denied.*User:carol.*Topic:salaries`)
	counted := regexp.MustCompile(`skiff_broker_authorization_denied_total\{resource_type="Topic"\} [1-9]`)
	harness.Eventually(t, patience, "the denial is logged and counted", func() error {
		_, requestErr := client.Broker(1).Request(ctx,
			&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("salaries")}}})
		log, logErr := os.ReadFile(node.Log)
		resp, err := http.Get("http://" + node.Admin + "/metrics")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		metrics, err := io.ReadAll(resp.Body)
		if !logged.Match(log) || !counted.Match(metrics) {
			return errors.Join(fmt.Errorf("logged %t, counted %t", logged.Match(log), counted.Match(metrics)),
				requestErr, logErr, err)
		}
		return nil
	})
}
